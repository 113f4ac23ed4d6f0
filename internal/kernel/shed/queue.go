package shed

import (
	"encoding/binary"
	"sync"
	"time"
)

const (
	// bufferSize is that of wireguard-go's buffers. No packet reaches their last bytes, which hold the stamp.
	bufferSize, stampSize = 1<<16 - 1, 8
	// lateAfter is how long a packet may wait in the queues.
	lateAfter = 300 * time.Millisecond
	// So many late packets pass after a pause without any. They may have waited for a handshake, or for one stall.
	grace, gracePause = 128, time.Second
	// longPacket is the length from which a packet is no ping, probe or heartbeat.
	longPacket = 500
)

var epoch = time.Now()

// stampOf returns nil for a packet in another kind of buffer, such as a handshake.
func stampOf(packet []byte) []byte {
	if cap(packet) != bufferSize {
		return nil
	}
	return packet[bufferSize-stampSize : bufferSize]
}

// Stamp notes in wireguard-go's buffers when their packets enter its queues.
func Stamp(bufs [][]byte, now time.Time) {
	at := uint64(now.Sub(epoch))
	for _, buf := range bufs {
		if stamp := stampOf(buf); stamp != nil {
			binary.NativeEndian.PutUint64(stamp, at)
		}
	}
}

// Exit is the end of wireguard-go's queues in one direction. They take 1,024 batches, which is many seconds of work for a
// slow process. The zero value is ready, and any goroutine may use it.
type Exit struct {
	mu   sync.Mutex
	at   time.Time // of the last late packet
	size int       // of that packet, up to longPacket
	late int       // packets since the last pause
}

// Thin returns the packets of a batch that are worth passing on, in the same slice. Of a late batch, these are the
// ones that differ from their predecessor. All long packets count as alike.
func (e *Exit) Thin(packets [][]byte, now time.Time) [][]byte {
	if len(packets) == 0 {
		return packets
	}
	stamp := stampOf(packets[0])
	if stamp == nil || now.Sub(epoch)-time.Duration(binary.NativeEndian.Uint64(stamp)) < lateAfter {
		return packets
	}
	e.mu.Lock()
	defer e.mu.Unlock()
	if now.Sub(e.at) > gracePause {
		e.late = 0
	}
	kept := packets[:0]
	for _, packet := range packets {
		size := min(len(packet), longPacket)
		if e.late < grace || size != e.size {
			kept = append(kept, packet)
		}
		e.at, e.size, e.late = now, size, min(e.late+1, grace)
	}
	return kept
}
