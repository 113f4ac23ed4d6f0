package onnode

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/shoalnet/shoal/internal/base/levels"
	"github.com/shoalnet/shoal/internal/feature/floating/election"
	"github.com/shoalnet/shoal/internal/kernel/reserved"
	"github.com/shoalnet/shoal/internal/model/distance"
	"github.com/shoalnet/shoal/internal/node/assignment"
	"github.com/shoalnet/shoal/spec"
)

// inputs are what the elections' Inputs were last made of, besides the kernel's state.
type inputs struct {
	assigned                        *assignment.Assignment
	view                            *spec.View
	wired, lagging, proxy, yielding bool
}

// refresh makes the elections' Inputs again if a source has changed, and reports whether one has.
func (k *Keeper) refresh(now time.Time) bool {
	was := k.inputs
	k.inputs = inputs{
		assigned: k.cfg.Assignment(), view: k.cfg.Plane.View(), wired: k.wired.Load(), lagging: k.lagging.Load() > 0,
		proxy: k.cfg.Proxy != nil && k.cfg.Proxy(), yielding: k.yielding.Load() > 0,
	}
	if k.inputs.assigned != was.assigned {
		k.follow(now)
	}
	if observed := k.observe(now); !observed && k.inputs == was {
		return false
	}
	if k.inputs != was && len(k.addresses) > 0 {
		k.assess()
	}
	for _, a := range k.addresses {
		k.locate(a, now)
	}
	k.closeLinks(func(l *link) bool {
		return !slices.ContainsFunc(slices.Collect(maps.Values(k.addresses)), func(a *address) bool { return a.link == l })
	})
	return true
}

// assess tells each election what the cluster asks of the node, and what the node could serve.
func (k *Keeper) assess() {
	in := k.inputs
	nodes := 0
	for i := range in.assigned.Nodes {
		if in.assigned.Nodes[i].Status != spec.NodeDown {
			nodes++
		}
	}
	var repair time.Duration
	if distance.AnyMeshed(in.assigned.Nodes) {
		repair = distance.Repaired
	}
	r := reachOf(in.view)
	for _, a := range k.addresses {
		a.in = r.serves(a.Address, in.assigned.AllServices().With(spec.Exposed), in.proxy)
		a.in.Nodes, a.in.MoveTo, a.in.Moves, a.in.Repair = nodes, a.MoveTo, a.Moves, repair
		a.in.Starting, a.in.Lagging, a.in.Patience = !in.wired, in.lagging, a.FailoverAfter
		switch self := in.assigned.Node(k.cfg.Node); {
		case self == nil || in.yielding:
			a.barred = "it is leaving or shutting down"
		case a.mode == election.Command && k.cfg.Command == "":
			a.barred = "its agent has no --address-command"
		default:
			n := *self
			n.Level = levels.Current // the managers may not know yet of an upgrade
			a.barred = a.Bars(n)
		}
		a.in.Barred = a.barred != ""
	}
}

// locate finds the device of an address, and joins its link.
func (k *Keeper) locate(a *address, now time.Time) {
	err := k.findDevice(a)
	if err == nil {
		err = a.fault.current(now)
	}
	a.unusable, a.in.Unusable = err, err != nil
	a.in.Router = a.link != nil && len(a.link.routers) > 0
	a.in.Present = k.kernel.has(a)
}

func (k *Keeper) findDevice(a *address) error {
	a.link = nil
	if k.kernel.err != nil {
		return k.kernel.err
	}
	d, err := k.kernel.Find(a.Interface, a.Addrs)
	owner, owned := k.kernel.Owner(a.Addrs)
	switch {
	case err != nil && (a.Interface != "" || a.mode == election.Link):
		return err
	case owned && a.mode == election.Link:
		return fmt.Errorf("another program has put the address on the node's device %s", owner.Name)
	case err == nil && !d.Up && (a.Interface != "" || a.mode != election.Route):
		return fmt.Errorf("the link of %s is down", d.Name)
	case a.mode == election.Route, a.mode == election.Command && (err != nil || owned):
		a.device = reserved.DevRouted
		return nil
	case a.mode == election.Command:
		a.device = d.Name
		return nil
	case d.MAC == nil:
		return errors.New("the device " + d.Name + " has no ARP: use another --interface or --announce")
	}
	a.device = d.Name
	a.link, err = k.join(d)
	return err
}
