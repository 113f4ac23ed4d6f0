package tc

import (
	"errors"
	"fmt"

	"github.com/cilium/ebpf"
)

// plainDevs is the name of a map in bpf/plain.h.
const plainDevs = "plain_devs"

// offerTo returns the index of the device that the plan's programs should offer TCP to, or 0.
func (p plan) offerTo() uint32 {
	if !p.plain {
		return 0
	}
	return uint32(p.plainDev)
}

// plainKey is a namespace's key in that map.
func (p plan) plainKey() uint32 { return uint32(p.cookie) }

// offeredTo returns the index of the device that the programs in a namespace offer TCP to, or 0.
func (d *Dataplane) offeredTo(p plan) (index uint32) {
	if m := d.maps[plainDevs]; m == nil || m.Lookup(p.plainKey(), &index) != nil {
		return 0
	}
	return index
}

// offer gives the programs the plan's device, or takes theirs away. It must be called in the network's namespace.
func (d *Dataplane) offer(p plan) (err error) {
	switch m := d.maps[plainDevs]; {
	case m == nil || d.offeredTo(p) == p.offerTo():
	case p.offerTo() == 0:
		err = m.Delete(p.plainKey())
	default:
		err = m.Put(p.plainKey(), p.offerTo())
	}
	if err != nil && !errors.Is(err, ebpf.ErrKeyNotExist) {
		return fmt.Errorf("set the device of plain TCP: %w", err)
	}
	return nil
}

// endOffers takes all devices away from the programs, so that no packet is lost when they go.
func (d *Dataplane) endOffers() error {
	m := d.maps[plainDevs]
	for key := uint32(0); m != nil && m.NextKey(nil, &key) == nil; {
		if err := m.Delete(key); err != nil && !errors.Is(err, ebpf.ErrKeyNotExist) {
			return fmt.Errorf("end plain TCP: %w", err)
		}
	}
	return nil
}
