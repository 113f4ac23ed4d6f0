package chaos

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"time"

	"github.com/shoalnet/shoal/internal/lab"
	"github.com/shoalnet/shoal/internal/testkit/clockstep"
)

// This file has the faults that leave a machine half working.

// nodePorts are the ports of the control API, of gossip, of VXLAN and of WireGuard's first keys.
var nodePorts = []uint16{2377, 7946, 4789, 7948}

// copiedBy is what a copy's address differs by from the original's, if it has its own.
const copiedBy = 32

// victimOrLeader chooses the leader every second time, because a half-dead leader can keep its office.
func (w *world) victimOrLeader(ctx context.Context) (string, error) {
	n, err := w.victim()
	if w.rng.IntN(2) == 0 || err != nil {
		return n, err
	}
	if leader, err := w.leader(ctx); err == nil && slices.Contains(w.well(), leader) {
		return leader, nil
	}
	return n, nil
}

// titled returns a node's name with its role, for the log.
func (w *world) titled(ctx context.Context, n string) string {
	ctx, cancel := context.WithTimeout(ctx, scaled(time.Second))
	defer cancel()
	if info, err := w.info(ctx, n); err == nil && info.Leader == info.NodeID {
		return n + " (the leader)"
	}
	return n + " (a " + w.model.nodes[n].role + ")"
}

func (w *world) stalledDisk(ctx context.Context) (*fault, error) {
	n, err := w.victimOrLeader(ctx)
	if err != nil {
		return nil, err
	}
	w.say("  fault: the disk of %s stalls", w.titled(ctx, n))
	return &fault{nodes: []string{n}, heal: func(context.Context) error { return w.lab.ResumeDisk(n) }}, w.lab.StallDisk(n)
}

// fullOwnDisk is fullDisk in a lab that has made the disks.
func (w *world) fullOwnDisk(ctx context.Context) (*fault, error) {
	n, err := w.victimOrLeader(ctx)
	if err != nil {
		return nil, err
	}
	w.say("  fault: the disk of %s is full", w.titled(ctx, n))
	return &fault{nodes: []string{n}, heal: func(context.Context) error { return w.lab.FreeDisk(n) }}, w.lab.FillDisk(n)
}

// readOnlyDisk lasts until the node boots.
func (w *world) readOnlyDisk(ctx context.Context) (*fault, error) {
	n, err := w.victimOrLeader(ctx)
	if err != nil {
		return nil, err
	}
	w.say("  fault: the disk of %s is read-only", w.titled(ctx, n))
	return &fault{nodes: []string{n}, heal: func(ctx context.Context) error {
		w.endTasksOf(n)
		return w.lab.RepairDisk(ctx, n)
	}}, w.lab.BreakDisk(n)
}

// cutPair cuts a node off from one other node.
func (w *world) cutPair(ctx context.Context) (*fault, error) {
	return w.cutBetween(ctx, func(a, b string) []lab.Cut { return []lab.Cut{{From: a, To: b}, {From: b, To: a}} })
}

// cutOneWay drops what one node sends to another.
func (w *world) cutOneWay(ctx context.Context) (*fault, error) {
	return w.cutBetween(ctx, func(a, b string) []lab.Cut { return []lab.Cut{pick(w, []lab.Cut{{From: a, To: b}, {From: b, To: a}})} })
}

// cutPort closes one port of a node for all others, or between two nodes.
func (w *world) cutPort(ctx context.Context) (*fault, error) {
	port := pick(w, nodePorts)
	if w.rng.IntN(2) == 0 {
		return w.cutBetween(ctx, func(a, b string) []lab.Cut {
			return []lab.Cut{{From: a, To: b, Port: port}, {From: b, To: a, Port: port}}
		})
	}
	n, err := w.victimOrLeader(ctx)
	if err != nil {
		return nil, err
	}
	w.say("  fault: port %d of %s is closed", port, w.titled(ctx, n))
	return w.cut(ctx, &fault{nodes: []string{n}}, lab.Cut{To: n, Port: port})
}

// cutBetween blames the end of a cut that isn't the leader, so that the managers keep a majority that is well.
func (w *world) cutBetween(ctx context.Context, between func(a, b string) []lab.Cut) (*fault, error) {
	far, err := w.victimOrLeader(ctx)
	if err != nil {
		return nil, err
	}
	n := pick(w, slices.DeleteFunc(w.well(), func(n string) bool { return n == far }))
	if leader, _ := w.leader(ctx); n == leader {
		n, far = far, n
	}
	cuts := between(n, far)
	w.say("  fault: a cut between %s and %s: %v", w.titled(ctx, n), w.titled(ctx, far), cuts)
	return w.cut(ctx, &fault{nodes: []string{n}, far: far}, cuts...)
}

func (w *world) cut(ctx context.Context, f *fault, cuts ...lab.Cut) (*fault, error) {
	f.heal = func(ctx context.Context) error { return w.lab.Uncut(ctx, cuts...) }
	return f, w.lab.Cut(ctx, cuts...)
}

// copyMachine boots a copy of a node's disk. Mostly the original is cut off and runs on, as when a hypervisor has lost a
// host. The copy then stays as the node, because the original's disk lacks what the copy has confirmed since.
func (w *world) copyMachine(ctx context.Context) (*fault, error) {
	n, err := w.victim()
	if err != nil {
		return nil, err
	}
	variant := w.rng.IntN(3)
	cutOff, addr := variant > 0, netip.Addr{}
	what := "a copy boots at its address"
	if variant < 2 {
		other := w.labNode(n).Addr.As4()
		other[3] ^= copiedBy
		addr = netip.AddrFrom4(other)
		what = "a copy boots at " + addr.String()
	}
	if cutOff {
		what = "it is cut off, and " + what
	}
	w.say("  fault: %s runs on; %s", w.titled(ctx, n), what)
	if err := w.lab.Link(n, !cutOff); err != nil {
		return nil, err
	}
	c, err := w.lab.BootCopy(ctx, n, addr)
	if err != nil {
		return nil, errors.Join(err, w.lab.Link(n, true))
	}
	return &fault{nodes: []string{n}, heal: func(ctx context.Context) error {
		if !cutOff {
			return w.lab.RemoveCopy(ctx, c.Name)
		}
		w.endTasksOf(n)
		return w.lab.KeepCopy(ctx, c.Name)
	}}, nil
}

// reinstall gives a node an empty disk. It then joins under its name and address, and nobody has removed it before.
func (w *world) reinstall(ctx context.Context) (*fault, error) {
	ns, err := w.mayLose(ctx)
	if err != nil {
		return nil, err
	}
	n := pick(w, ns)
	before, err := w.info(ctx, n)
	if err != nil {
		return nil, err
	}
	role := w.model.nodes[n].role
	w.say("  fault: %s is installed again", w.titled(ctx, n))
	w.endTasksOf(n)
	w.lost(n)
	f := &fault{nodes: []string{n}, mute: true}
	f.heal = func(ctx context.Context) error {
		remove := func(m string) error { return w.did(ctx, m, "not_found", "node", "rm", "--force", before.NodeID) }
		alone := len(w.faults) == 1
		refusal := w.join(ctx, n, w.manager(), role)
		if refusal != nil && alone && !strings.Contains(refusal.Error(), "node rm") && ctx.Err() == nil {
			w.problem("%s was installed again. It can't join, and the error doesn't propose 'shoal node rm': %v", n, refusal)
		}
		if err := w.persist(ctx, f, remove); err != nil {
			return fmt.Errorf("remove the earlier node: %w", err)
		}
		w.forget(n)
		if refusal == nil {
			return nil
		}
		return w.persist(ctx, f, func(m string) error { return w.join(ctx, n, m, role) })
	}
	return f, w.lab.Reinstall(ctx, n)
}

// stepClock steps the clock of one agent, and back when it is healed. Errors of up to a day must do no harm.
func (w *world) stepClock(ctx context.Context) (*fault, error) {
	n, err := w.victimOrLeader(ctx)
	if err != nil {
		return nil, err
	}
	offset := pick(w, []time.Duration{30 * time.Second, 10 * time.Minute, 20 * time.Hour}) * time.Duration(1-2*w.rng.IntN(2))
	w.say("  fault: the clock of %s steps by %s", w.titled(ctx, n), offset)
	pid, _, _ := w.node(n)
	heal := func(context.Context) error { return clockstep.Set(pid, 0) }
	return &fault{nodes: []string{n}, harmless: true, heal: heal}, clockstep.Set(pid, offset)
}
