package host

import "slices"

// bpf/tail.h has the same.
const (
	tails    = 128
	tailSize = 16 << 10
)

// tailOwners has the carrier of each tail, or nil.
type tailOwners struct {
	of   [tails]*carrier
	last int
}

// takeTail returns the number of an empty tail plus 1, or 0 if there is none. Like those of connections, these numbers
// are given in turn. The hub's lock is held.
func (h *hub) takeTail(c *carrier) uint32 {
	o := &h.tails
	for range tails {
		o.last = (o.last + 1) % tails
		if was := o.of[o.last]; was != nil && h.carriers[was.number] == was {
			continue
		}
		if h.objects.PlainTails.Put(uint32(o.last), &plainTail{}) != nil {
			return 0
		}
		o.of[o.last] = c
		return uint32(o.last) + 1
	}
	return 0
}

// unacknowledged returns the kept data of a connection that isn't known to have arrived, and its sequence number.
func (h *hub) unacknowledged(v *plainConn) (seq uint32, data []byte) {
	var t plainTail
	if v.Tail == 0 || h.objects.PlainTails.Lookup(v.Tail-1, &t) != nil || t.Turn != v.Turn {
		return 0, nil
	}
	from, to := uint32(t.Span), uint32(t.Span>>32)
	if int32(v.Arrived-from) > 0 {
		from = v.Arrived
	}
	if to != v.Carried || to-from > tailSize {
		return 0, nil
	}
	ring := slices.Concat(t.Data[from%tailSize:tailSize], t.Data[:from%tailSize])
	return from, ring[:to-from]
}
