package holder

import (
	"bytes"
	"net/netip"
	"slices"
	"sync/atomic"
	"time"

	"github.com/shoalnet/shoal/internal/announce"
	"github.com/shoalnet/shoal/internal/election"
	"github.com/shoalnet/shoal/internal/reserved"
)

// link is a device on which addresses are announced. A frame that can't be sent counts as lost.
type link struct {
	announce.Link
	device  announce.Device
	routers []netip.Addr
	asked   time.Time     // when the routers last were
	packets atomic.Uint64 // heard from other machines
}

// join returns a device's link, and opens it if the device is new.
func (k *Keeper) join(d announce.Device) (*link, error) {
	l := k.links[d.Name]
	if l != nil && l.device.Index == d.Index {
		l.device = d
		return l, nil
	}
	k.closeLinks(func(o *link) bool { return o == l })
	l = &link{device: d}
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
	if !ok || id == "" {
		return
	}
	k.post(func(now time.Time) {
		// A node with two devices on a link hears itself.
		own := slices.ContainsFunc(k.kernel.Devices, func(d announce.Device) bool { return bytes.Equal(d.MAC, c.MAC) })
		if a := k.addresses[id]; a != nil && a.link == l && !own {
			a.election.Answer(now, c.MAC.String(), k.owners[c.MAC.String()], c.Announces)
			a.news = true
		}
	})
}

func (l *link) announce(addrs []netip.Addr) {
	for _, ip := range addrs {
		for _, f := range l.device.Announce(ip) {
			_ = l.Send(f)
		}
	}
}

func (l *link) probe(addrs []netip.Addr) {
	for _, ip := range addrs {
		_ = l.Send(l.device.Probe(ip))
	}
}

// askRouters asks each link's routers, once for all of its addresses.
func (k *Keeper) askRouters(stepped []*address) {
	for _, a := range stepped {
		if l := a.link; a.out.AskRouter && l != nil && time.Since(l.asked) > election.Tick/2 {
			l.asked = time.Now()
			for _, router := range l.routers {
				_ = l.Send(l.device.Ask(router))
			}
		}
	}
}
