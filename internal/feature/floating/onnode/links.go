package onnode

import (
	"bytes"
	"net/netip"
	"slices"
	"sync/atomic"
	"time"

	"github.com/shoalnet/shoal/internal/feature/floating/election"
	"github.com/shoalnet/shoal/internal/kernel/reserved"
	"github.com/shoalnet/shoal/internal/plane/announce"
)

// link is a device on which addresses are announced. A frame that can't be sent counts as lost.
type link struct {
	announce.Link
	device  announce.Device
	routers []netip.Addr
	asked   time.Time     // when the routers last were
	packets atomic.Uint64 // heard from other machines
	budget
}

// join returns a device's link, and opens it if the device is new.
func (k *Keeper) join(d announce.Device) (*link, error) {
	l := k.links[d.Name]
	if l != nil && l.device.Index == d.Index {
		l.device = d
		return l, nil
	}
	k.closeLinks(func(o *link) bool { return o == l })
	l = &link{device: d, budget: budget{probes: map[string]probe{}}}
	var err error
	if l.Link, err = k.cfg.Kernel.Open(d, func(f announce.Frame) { k.heard(l, f) }); err != nil {
		return nil, err
	}
	k.links[d.Name] = l
	k.findRouters()
	return l, nil
}

func (k *Keeper) closeLinks(which func(*link) bool) {
	for name, l := range k.links {
		if which(l) {
			delete(k.links, name)
			k.workers.Go(l.Close)
		}
	}
}

func (k *Keeper) findRouters() {
	for _, l := range k.links {
		l.routers = slices.DeleteFunc(
			[]netip.Addr{k.cfg.Kernel.Router(l.device, false), k.cfg.Kernel.Router(l.device, true)},
			func(a netip.Addr) bool { return !a.IsValid() })
	}
}

// heard takes a frame, in a goroutine of its link. Only frames about floating addresses wake the Keeper.
func (k *Keeper) heard(l *link, f announce.Frame) {
	l.packets.Add(1)
	if f.Type == reserved.EtherElection {
		if text, ok := k.cfg.Notes.OpenNote(f.Payload); ok {
			k.read(text, l)
		}
		return
	}
	c, ok := announce.Parse(f)
	id := (*k.wanted.Load())[c.Addr]
	if asked, probes := announce.Asked(f); probes && (*k.wanted.Load())[asked] != "" {
		mac := f.Peer.String()
		k.post(func(now time.Time) {
			if node := k.owners[mac]; node != "" {
				for _, a := range k.addresses {
					a.election.Present(now, node)
				}
			}
		})
	}
	if !ok || id == "" {
		return
	}
	k.post(func(now time.Time) {
		// A node with two devices on a link hears itself.
		own := slices.ContainsFunc(k.kernel.Devices, func(d announce.Device) bool { return bytes.Equal(d.MAC, c.MAC) })
		a, node := k.addresses[id], k.owners[c.MAC.String()]
		if a == nil || a.link != l || own {
			return
		}
		a.election.Answer(now, c.MAC.String(), node, c.Announces)
		if a.news = true; a.election.Doubted(now, node) {
			a.doubted = node
		}
		for _, o := range k.addresses {
			if o.proxy == a && !c.Announces && node != "" && node == o.election.Holder() {
				o.election.Answer(now, c.MAC.String(), node, false)
			}
		}
	})
}

// askRouters asks each link's routers, once for all of its addresses.
func (k *Keeper) askRouters(stepped []*address) {
	for _, a := range stepped {
		if l := a.link; a.out.AskRouter && l != nil && time.Since(l.asked) > election.Tick/2 {
			l.asked = time.Now()
			for _, router := range l.routers {
				l.send(l.device.Ask(router))
			}
		}
	}
}
