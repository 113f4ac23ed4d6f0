package onnode

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"net/netip"
	"slices"
	"strings"
	"time"

	"github.com/shoalnet/shoal/internal/feature/floating/election"
)

// snapshot is what the other parts of the agent read. It is never changed.
type snapshot struct {
	states     []state // in the order of the assignment
	holders    map[string]string
	former     map[string][]string
	translated map[string]netip.Addr
	busy       bool   // the node claims an address, or its kernel has one
	stuck      string // why an address can't be removed
}

func (s *snapshot) setHolders(address, holder, former string) {
	if s.holders == nil {
		s.holders, s.former = map[string]string{}, map[string][]string{}
	}
	if holder != "" {
		s.holders[address] = holder
	}
	if former != "" {
		s.former[address] = strings.Fields(former)
	}
}

// state is a node's part in one address.
type state struct {
	id, name string
	holder   string // node ID
	former   string // node IDs, with spaces between them
	moves    uint64
	held     bool
	why      string // the node can't hold the address, or others would serve it better
	fault    string // the part of why that a person should repair
	foreign  string // another machine has the address
	command  string // its last failure
	shares   string // names the other address at its local one
	deadEnd  deadEnd

	takeovers, failures uint64
}

// stateOf describes the node's part in an address.
func (k *Keeper) stateOf(a *address) state {
	e := a.election
	f := e.Fitness()
	s := state{
		id: a.ID, name: a.Name, holder: e.Holder(), moves: e.Moves(),
		held:      a.out.Have && a.in.Present && (a.mode == election.Route || e.Stage() == election.Holding),
		takeovers: a.shown.takeovers, failures: a.command.failures, deadEnd: deadEndOf(a),
	}
	if a.mode != election.Command { // a cloud drops what a former holder sends from the address
		s.former = strings.Join(e.Former(), " ")
	}
	if s.held && !a.shown.held {
		s.takeovers++
	}
	if mac, node := e.Foreign(); node != "" {
		s.foreign = fmt.Sprintf("node %s (MAC address %s) has the address without holding it",
			k.inputs.assigned.NodeName(node), mac)
	} else if mac != "" {
		s.foreign = "the machine with MAC address " + mac + " has the address"
	}
	if c := a.command; c.err != nil && time.Since(c.failed) < failureShown {
		s.command = "its command failed: " + c.err.Error()
	}
	if a.rival != "" {
		s.shares = fmt.Sprintf("its provider translates it to %s, like address %s", a.translated, a.rival)
	}
	switch {
	case a.in.Barred:
		s.why = a.barred
	case a.unusable != nil:
		s.fault = a.unusable.Error()
	case e.Stranded():
		s.fault = "it reaches no other node and no replica"
	case s.foreign != "":
		s.why = s.foreign
	case f.Failed:
		s.why = s.command
	case a.in.Starting:
		s.why = "its agent is starting"
	case !e.Outranked():
	case f.Deaf:
		s.fault = "it hears neither a node nor a router on " + a.device
	case f.Broken:
		s.fault = "it doesn't reach most other nodes"
	case a.in.Refuses > 0:
		s.why = "it would refuse a port with mode=local or a route, which another node serves"
	case a.in.Unreached > 0:
		s.why = "it reaches no replica of a service that another node reaches"
	}
	s.why += s.fault
	return s
}

// anyChanged reports whether an election has a result that can't wait for the next Tick.
func anyChanged(stepped []*address) bool {
	return slices.ContainsFunc(stepped, func(a *address) bool { return a.election.Holder() != a.shown.holder })
}

// publish makes a snapshot, and tells the data plane and the leader of changes.
func (k *Keeper) publish(ctx context.Context) {
	was := k.snapshot.Load()
	s := &snapshot{busy: len(k.kernel.Placed) > 0, translated: map[string]netip.Addr{}}
	if k.kernel.stuck != nil {
		s.stuck = k.kernel.stuck.Error()
	}
	moved := false
	for _, assigned := range k.inputs.assigned.Addresses {
		a := k.addresses[assigned.ID]
		now := k.stateOf(a)
		k.logChange(a.shown, now)
		moved = moved || now.holder != was.holders[a.ID] || now.former != strings.Join(was.former[a.ID], " ")
		a.shown, s.states = now, append(s.states, now)
		s.busy = s.busy || a.election.Stage() != election.Standby
		s.setHolders(a.ID, now.holder, now.former)
		if a.translated.IsValid() && a.election.Stage() != election.Standby {
			s.translated[a.ID] = a.translated
		}
	}
	k.snapshot.Store(s)
	if moved || len(s.holders) != len(was.holders) || !maps.Equal(s.translated, was.translated) {
		k.tellPlanes(ctx)
	}
	if !slices.Equal(s.states, was.states) {
		k.cfg.Changed()
	}
	k.save()
}

func (k *Keeper) logChange(was, now state) {
	switch {
	case now.held && !was.held:
		k.cfg.Log.Info("holding a floating address", "address", now.name)
	case was.held && !now.held:
		k.cfg.Log.Info("gave up a floating address", "address", now.name,
			"holder", k.inputs.assigned.NodeName(now.holder), "reason", cmp.Or(now.why, was.why))
	}
	if now.foreign != was.foreign && now.foreign != "" {
		k.cfg.Log.Warn("conflict over a floating address", "address", now.name, "error", now.foreign)
	}
}
