package election

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
	"time"
)

// instant is the step of the simulated clock, and the time that a packet takes.
const instant = 5 * time.Millisecond

// machine is a simulated node: a kernel, and an agent if election isn't nil.
type machine struct {
	id       string
	in       Input
	election *Election
	memory   Memory
	next     time.Time // its next Tick
	inbox    []func(*Election)

	off, stalled bool
	lease        time.Time // the end of the kernel's address
	command      time.Time // when the running command ends
	fails        bool      // its command
	linkSide     int       // machines hear those of their side. The router and the client are on side 0
	netSide      int
}

// cluster simulates machines on a link and a network.
type cluster struct {
	*testing.T
	mode     Mode
	now      time.Time
	random   *rand.Rand
	machines []*machine
	loss     float64
	filtered bool   // the link carries only ARP
	cached   bool   // the switch answers for the address with the last MAC address that has announced it
	foreign  bool   // another machine has the address
	target   string // where the client sends its packets
	dark     time.Duration
	changes  int // of the target
	messages int
}

func newCluster(t *testing.T, mode Mode, nodes int) *cluster {
	c := &cluster{T: t, mode: mode, now: time.Unix(1e9, 0), random: rand.New(rand.NewPCG(1, 2))}
	for i := range nodes {
		m := &machine{id: fmt.Sprintf("n%03d", i), in: Input{Nodes: nodes, Router: mode == Link}}
		c.machines = append(c.machines, m)
		c.start(m)
	}
	return c
}

// settled returns a cluster that has a holder.
func settled(t *testing.T, mode Mode, nodes int) (*cluster, *machine) {
	c := newCluster(t, mode, nodes)
	c.run(5 * time.Second)
	c.dark, c.changes = 0, 0
	return c, c.holder()
}

func (c *cluster) start(m *machine) {
	m.off, m.inbox, m.command = false, nil, time.Time{}
	m.election = New(Config{Self: m.id, Mode: c.mode}, m.memory, c.now)
	m.next = c.now.Add(time.Duration(c.random.Int64N(int64(Tick))))
}

func (c *cluster) kill(m *machine) { m.off, m.election = true, nil }

func (c *cluster) has(m *machine) bool { return !m.off && c.now.Before(m.lease) }

func (c *cluster) others(m *machine) []*machine {
	return slices.DeleteFunc(slices.Clone(c.machines), func(o *machine) bool { return o == m })
}

func (c *cluster) run(d time.Duration) {
	for end := c.now.Add(d); c.now.Before(end); c.now = c.now.Add(instant) {
		for _, m := range c.machines {
			if m.election != nil && !m.stalled && (len(m.inbox) > 0 || !c.now.Before(m.next)) {
				c.step(m)
			}
		}
		if !slices.ContainsFunc(c.machines, func(m *machine) bool {
			return m.id == c.target && c.has(m) && m.linkSide == 0
		}) {
			c.dark += instant
		}
	}
}

func (c *cluster) deliver(to *machine, event func(*Election)) {
	if to.election != nil && len(to.inbox) < 1000 && c.random.Float64() >= c.loss {
		to.inbox = append(to.inbox, event)
	}
}

func (c *cluster) step(m *machine) {
	e, inbox := m.election, m.inbox
	if m.inbox = nil; !c.now.Before(m.next) {
		m.next = c.now.Add(Tick)
	}
	for _, event := range inbox {
		event(e)
	}
	if !m.command.IsZero() && c.now.After(m.command) {
		if m.command = (time.Time{}); m.fails {
			e.Failed(c.now)
		} else {
			c.announced(m)
		}
	}
	m.in.Present = c.has(m)
	out := e.Step(c.now, m.in)
	if m.lease = (time.Time{}); out.Have || out.Linger && c.mode != Route {
		m.lease = c.now.Add(Lease)
	}
	switch {
	case !out.Have:
		m.command = time.Time{}
	case out.Announce && c.mode == Command:
		m.command = c.now.Add(time.Second)
	}
	if out.Announce && c.mode != Command {
		c.announced(m)
	}
	if out.AskRouter && m.linkSide == 0 {
		c.deliver(m, (*Election).Traffic)
	}
	if out.Probe && c.foreign {
		c.deliver(m, func(e *Election) { e.Answer(c.now, "stranger", "", false) })
	}
	status, reach := e.Tell(c.now)
	m.memory = e.Memory()
	if reach != Nobody || out.Probe || out.Announce {
		for _, o := range c.others(m) {
			c.send(m, o, out, status, reach)
		}
	}
}

func (c *cluster) send(m, o *machine, out Output, status Status, reach Reach) {
	link := c.mode == Link && m.linkSide == o.linkSide && !m.in.Unusable && !o.in.Unusable
	network := m.netSide == o.netSide
	if link && out.Announce {
		c.deliver(o, func(e *Election) { e.Answer(c.now, m.id, m.id, true) })
	}
	if link && out.Probe {
		c.deliver(o, func(e *Election) { e.Traffic(); e.Present(c.now, m.id) })
		if c.has(o) || c.cached && c.target == o.id {
			if network && !o.off {
				c.deliver(m, func(e *Election) { e.Present(c.now, o.id) })
			}
			c.deliver(m, func(e *Election) { e.Answer(c.now, o.id, o.id, false) })
		}
	}
	if c.mode != Link && out.Probe && network && !o.off && m.election.Holder() == o.id {
		c.deliver(m, func(e *Election) { e.Present(c.now, o.id) })
	}
	if link && reach != Nobody && !c.filtered {
		c.deliver(o, func(e *Election) { e.Hear(c.now, m.id, status, true) })
	}
	if network && (reach == Everybody || reach == Speakers && m.election.peers[o.id] != nil) {
		c.messages++
		c.deliver(o, func(e *Election) { e.Hear(c.now, m.id, status, false) })
	}
}

func (c *cluster) announced(m *machine) {
	m.election.Announced(c.now)
	if (m.linkSide == 0 || c.mode != Link) && c.target != m.id {
		c.target = m.id
		c.changes++
	}
}

func (c *cluster) having() (out []*machine) {
	for _, m := range c.machines {
		if c.has(m) {
			out = append(out, m)
		}
	}
	return out
}

// holder returns the one machine with the address. The client and all agents must know it.
func (c *cluster) holder() *machine {
	c.Helper()
	having := c.having()
	if c.mode == Route {
		having = slices.DeleteFunc(having, func(m *machine) bool { return m.id != c.target })
	}
	if len(having) != 1 || having[0].id != c.target {
		c.Fatalf("%d machines have the address, and the client sends to %q\n%s", len(having), c.target, c)
	}
	for _, m := range c.machines {
		if m.election != nil && !m.stalled && m.election.Holder() != c.target {
			c.Fatalf("%s takes %q for the holder, not %s\n%s", m.id, m.election.Holder(), c.target, c)
		}
	}
	return having[0]
}

// expect checks the holder, and for how long the client got no answer since the last check.
func (c *cluster) expect(want *machine, dark time.Duration) {
	c.Helper()
	if got := c.holder(); got != want || c.dark > dark {
		c.Fatalf("%s holds the address after %s without answers, want %s after %s\n%s", got.id, c.dark, want.id, dark, c)
	}
	c.dark = 0
}

// expectMoved is expect for any other holder than the last one, which it returns.
func (c *cluster) expectMoved(from *machine, dark time.Duration) *machine {
	c.Helper()
	to := c.holder()
	if to == from {
		c.Fatalf("%s still holds the address\n%s", from.id, c)
	}
	c.expect(to, dark)
	return to
}

func (c *cluster) String() (s string) {
	for _, m := range c.machines[:min(len(c.machines), 12)] {
		if s += fmt.Sprintf("%s: has=%v", m.id, c.has(m)); m.election != nil {
			s += fmt.Sprintf(" %+v", m.election.status())
		}
		s += "\n"
	}
	return s
}

// each changes the Input of all machines.
func (c *cluster) each(change func(*Input)) {
	for _, m := range c.machines {
		change(&m.in)
	}
}
