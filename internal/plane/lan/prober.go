package lan

import (
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/shoalnet/shoal/internal/plane/announce"
)

// prober asks LANs for addresses, and collects the answers between passes.
type prober struct {
	kernel Kernel
	links  map[string]listener // by the host's device

	mu     sync.Mutex
	probes map[Question]probe
}

type listener struct {
	device announce.Device
	link   announce.Link
}

type probe struct {
	Probe
	by string
}

// ask sends a probe by a host's device.
func (p *prober) ask(by string, q Question, first bool) error {
	l, open := p.links[by]
	if !open {
		var err error
		if l.device, l.link, err = p.kernel.Listen(by, func(f announce.Frame) { p.hear(by, f) }); err != nil {
			return err
		}
		if p.links == nil {
			p.links = map[string]listener{}
		}
		p.links[by] = l
	}
	p.mu.Lock()
	x := p.probes[q]
	if first || x.by != by {
		x.Sent, x.Answered, x.by = 0, false, by
	}
	x.Sent, x.Last = x.Sent+1, time.Now()
	if p.probes == nil {
		p.probes = map[Question]probe{}
	}
	p.probes[q] = x
	p.mu.Unlock()
	err := l.link.Send(l.device.Probe(q.Addr))
	if err != nil { // silence says nothing now, and the device may be another one next time
		p.forget(q.Place)
		l.link.Close()
		delete(p.links, by)
	}
	return err
}

func (p *prober) hear(by string, f announce.Frame) {
	claim, ok := announce.Parse(f)
	if !ok {
		return
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	for q, x := range p.probes {
		if q.Addr == claim.Addr && x.by == by {
			x.Answered, x.Owner = true, claim.MAC.String()
			p.probes[q] = x
		}
	}
}

func (p *prober) snapshot() map[Question]Probe {
	p.mu.Lock()
	defer p.mu.Unlock()
	out := make(map[Question]Probe, len(p.probes))
	for q, x := range p.probes {
		out[q] = x.Probe
	}
	return out
}

func (p *prober) forget(at Place) {
	p.mu.Lock()
	defer p.mu.Unlock()
	maps.DeleteFunc(p.probes, func(q Question, _ probe) bool { return q.Place == at })
}

// keep ends the probes for all addresses but those of some waiting tasks.
func (p *prober) keep(waits map[Place]Wait) {
	p.mu.Lock()
	maps.DeleteFunc(p.probes, func(q Question, _ probe) bool { return !slices.Contains(waits[q.Place].Port.Addrs, q.Addr) })
	idle := len(p.probes) == 0
	p.mu.Unlock()
	for name, l := range p.links {
		if idle {
			l.link.Close()
			delete(p.links, name)
		}
	}
}
