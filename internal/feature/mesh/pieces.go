package mesh

import (
	"slices"
	"sync"
	"sync/atomic"
)

const (
	maxPieces = 4  // of a packet: enough for an MTU of 576
	assembled = 16 // packets at a time
)

// assembler splits the packets that are too long for a pair's way, and joins those of the other end. IP's fragments
// would be simpler, but many routers drop them.
type assembler struct {
	next atomic.Uint32 // ID

	mu    sync.Mutex
	slots *[assembled]partial // by ID; nil until the first piece
}

type partial struct {
	id     uint16
	pieces [][]byte
}

func (a *assembler) split(s Sender, r *route, self uint16, packet []byte) {
	room := r.size - headerSize
	count := (len(packet) + room - 1) / room
	if count > maxPieces {
		return
	}
	h := header{kind: kindPiece, from: self, to: uint16(a.next.Add(1))}
	head, size := new([headerSize]byte), (len(packet)+count-1)/count
	for i := range count {
		h.via = uint16(i<<8 | count)
		s.Send(r.place, h.put(head), packet[i*size:min((i+1)*size, len(packet))])
	}
}

// add takes a piece, and returns its packet if that is whole now.
func (a *assembler) add(h header, piece []byte) []byte {
	index, count := int(h.via>>8), int(h.via&0xff)
	if count > maxPieces || index >= count || len(piece) > maxPacket {
		return nil
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.slots == nil {
		a.slots = new([assembled]partial)
	}
	slot := &a.slots[h.to%assembled]
	if slot.id != h.to || len(slot.pieces) != count {
		*slot = partial{h.to, make([][]byte, count)}
	}
	slot.pieces[index] = slices.Clone(piece)
	if slices.ContainsFunc(slot.pieces, func(b []byte) bool { return b == nil }) {
		return nil
	}
	packet := slices.Concat(slot.pieces...)
	*slot = partial{}
	return packet
}
