package sim

import (
	"maps"
	"net/netip"
	"slices"
	"sync"

	"github.com/shoalnet/shoal/internal/plane/announce"
	"github.com/shoalnet/shoal/internal/plane/lan"
)

// lanDevices is a lan.Kernel. Its only parent is the machine's eth0.
type lanDevices struct {
	devices *devices
	eth0    announce.Device

	mu    sync.Mutex
	links map[lan.Place]lan.Link
}

func newLANDevices(d *devices) *lanDevices {
	return &lanDevices{devices: d, eth0: d.all[0], links: map[lan.Place]lan.Link{}}
}

func (k *lanDevices) Host() (lan.Host, error) {
	d := k.eth0
	h := lan.Host{Devices: []lan.HostDevice{{Name: d.Name, Index: d.Index, MAC: d.MAC.String(), MTU: 1500, Carrier: true, Addrs: d.Addrs}}}
	for _, p := range d.Addrs {
		h.Addrs, h.Own = append(h.Addrs, p.Addr()), append(h.Own, p)
	}
	for _, p := range k.devices.placed() {
		h.Addrs = append(h.Addrs, p.Addr)
	}
	return h, nil
}

func (k *lanDevices) Links(namespaces []string) (links map[lan.Place]lan.Link, gone []string, _ error) {
	k.mu.Lock()
	defer k.mu.Unlock()
	links = map[lan.Place]lan.Link{}
	for at, l := range k.links {
		if at.Netns == "" || slices.Contains(namespaces, at.Netns) {
			links[at] = l
		} else if !slices.Contains(gone, at.Netns) {
			gone = append(gone, at.Netns)
		}
	}
	return links, gone, nil
}

func (k *lanDevices) Put(at lan.Place, l lan.Link) error {
	k.mu.Lock()
	defer k.mu.Unlock()
	k.links[at] = l
	return nil
}

func (k *lanDevices) AddNeighs(at lan.Place, neighs map[netip.Addr]string) error {
	k.mu.Lock()
	defer k.mu.Unlock()
	if l, exists := k.links[at]; exists {
		l.Neighs = maps.Clone(neighs)
		k.links[at] = l
	}
	return nil
}

func (k *lanDevices) Delete(at lan.Place) error {
	k.mu.Lock()
	defer k.mu.Unlock()
	delete(k.links, at)
	return nil
}

func (k *lanDevices) Release(netns string) error {
	k.mu.Lock()
	defer k.mu.Unlock()
	maps.DeleteFunc(k.links, func(at lan.Place, _ lan.Link) bool { return at.Netns == netns })
	return nil
}

func (*lanDevices) Announce(lan.Place, []netip.Addr) error { return nil } // no machine has a cache of neighbours

func (k *lanDevices) Listen(_ string, heard func(announce.Frame)) (announce.Device, announce.Link, error) {
	return k.eth0, probes{k.devices.Switch, heard}, nil
}

// ofTasks returns the addresses that tasks have on the LAN.
func (k *lanDevices) ofTasks() (out []netip.Addr) {
	k.mu.Lock()
	defer k.mu.Unlock()
	for at, l := range k.links {
		for _, p := range l.Addrs {
			if at.Netns != "" && l.Up {
				out = append(out, p.Addr())
			}
		}
	}
	return out
}

// probes is an announce.Link on which each running machine answers for its own addresses, and for those of its tasks.
type probes struct {
	to    *Switch
	heard func(announce.Frame)
}

func (p probes) Send(f announce.Frame) error {
	asked, _ := announce.Asked(f)
	for machine := range p.to.machines.Range {
		k := machine.(*lanDevices)
		if h, _ := k.Host(); slices.Contains(append(h.Addrs, k.ofTasks()...), asked) {
			p.heard(k.eth0.Announce(asked)[0])
		}
	}
	return nil
}

func (probes) Close() {}

// TasksOnLAN returns the addresses that the machine's tasks have on the LAN.
func (m *Machine) TasksOnLAN() []netip.Addr { return m.lan.ofTasks() }
