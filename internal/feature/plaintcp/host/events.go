package host

import (
	"encoding/binary"

	"github.com/cilium/ebpf/ringbuf"

	"github.com/shoalnet/shoal/internal/feature/plaintcp"
)

// listen passes the programs' events on, until their reader is closed. It drops what nobody takes in time: a busy
// connection is reported again, and carriers are read regularly.
func (h *hub) listen(events *ringbuf.Reader) {
	var r ringbuf.Record
	for events.ReadInto(&r) == nil {
		var e plainEvent
		if _, err := binary.Decode(r.RawSample, binary.NativeEndian, &e); err == nil {
			h.pass(e)
		}
	}
}

func (h *hub) pass(e plainEvent) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if e.Number < plaintcp.MaxConns {
		if c := h.carriers[e.Number]; c != nil {
			offer(c.changed, struct{}{})
		}
		return
	}
	for network, l := range h.links {
		if l.index == int(e.Key.Link) {
			src, dst := e.Key.ends()
			offer(h.busy, plaintcp.Busy{
				Flow:     plaintcp.Flow{Network: network, Node: int(e.Key.Node), Src: src, Dst: dst},
				Position: plaintcp.Position{Seq: e.Seq, Ack: e.Ack, Size: int(e.Size)}, Again: e.Again != 0,
			})
		}
	}
}

func offer[T any](to chan<- T, v T) {
	select {
	case to <- v:
	default:
	}
}
