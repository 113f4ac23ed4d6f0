package sim

import (
	"context"
	"maps"
	"net/netip"
	"slices"
	"sync"
	"time"

	"github.com/shoalnet/shoal/internal/plane/announce"
)

// devices is an announce.Kernel. Its device eth0 is in 192.0.2.0/24, and in the /24 of the machine's address.
type devices struct {
	*Switch

	mu      sync.Mutex
	all     []announce.Device
	expires map[announce.Placement]time.Time
}

func newDevices(machine netip.Addr, s *Switch) *devices {
	n := machine.As4()[3]
	public := netip.PrefixFrom(netip.AddrFrom4([4]byte{192, 0, 2, n}), 24)
	eth0 := announce.Device{Index: 1, Name: "eth0", MAC: []byte{2, 0, 0, 0, 0, n}, Up: true, Addrs: []netip.Prefix{public, netip.PrefixFrom(machine, 24)}}
	return &devices{Switch: s, all: []announce.Device{eth0}, expires: map[announce.Placement]time.Time{}}
}

func (d *devices) Observe() (announce.State, error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	s := announce.State{Devices: slices.Clone(d.all), Placed: map[announce.Placement]time.Duration{}}
	for p, end := range d.expires {
		if left := time.Until(end); left > 0 {
			s.Placed[p] = left
		}
	}
	return s, nil
}

func (d *devices) Apply(op announce.Op) error {
	d.mu.Lock()
	defer d.mu.Unlock()
	switch op.Action {
	case announce.AddDevice:
		d.all = append(d.all[:1], announce.Device{Index: 2, Name: op.Device, Up: true})
	case announce.RemoveDevice:
		d.all = d.all[:1]
	case announce.Put:
		d.expires[op.Placement] = time.Now().Add(op.Lifetime)
	case announce.Remove:
		delete(d.expires, op.Placement)
	}
	return nil
}

func (*devices) Watch(ctx context.Context, _ func()) error {
	<-ctx.Done()
	return nil
}

func (*devices) Router(announce.Device, bool) netip.Addr { return netip.Addr{} }

// Addresses returns the floating addresses on the machine's devices.
func (m *Machine) Addresses() []announce.Placement { return m.devices.placed() }

// Has reports whether a floating address is on one of the machine's devices. It never fails.
func (m *Machine) Has(addr netip.Addr) (bool, error) {
	return slices.ContainsFunc(m.Addresses(), func(p announce.Placement) bool { return p.Addr == addr }), nil
}

func (d *devices) placed() []announce.Placement {
	s, _ := d.Observe()
	return slices.Collect(maps.Keys(s.Placed))
}
