package dataplane

import (
	"maps"
	"slices"

	"github.com/shoalnet/shoal/gossip"
	"github.com/shoalnet/shoal/spec"
)

// Verdicts is optional for Sources. With it, the function of Claims is asked only about endpoints that are new, changed
// or unsettled. Without it, each View asks about all.
type Verdicts interface {
	// Unsettled returns the task, network and node of each endpoint that may be judged otherwise than it last was.
	Unsettled() []spec.Endpoint
	// Dropped gets an endpoint that was asked about, and isn't announced on this node's networks any more.
	Dropped(spec.Endpoint)
}

// heard caches the parts of a View that depend on gossip.
type heard struct {
	present   map[string]bool
	announced *spec.Roster
	away      []spec.Endpoint // that were asked about
	accepted  *spec.Roster    // of announced, those on the present networks that aren't refused, or their stand-ins
	shown     *spec.Roster    // of accepted, those that aren't dismissed
	shownOf   *spec.Roster    // accepted, when shown was made
	dismissed []*spec.Endpoint
}

// take gives a View the endpoints of a snapshot.
func (k *heard) take(v *spec.View, in inputs, present map[string]bool) {
	announced := in.gossip.AllEndpoints()
	ask, remove := k.news(in.verdicts, announced, present)
	k.present, k.announced = present, announced
	if in.verdicts != nil {
		for _, e := range remove {
			in.verdicts.Dropped(*e)
		}
		for _, e := range k.away {
			in.verdicts.Dropped(e)
		}
	}
	refused := func(e *spec.Endpoint) bool { return in.refused != nil && in.refused(*e) }
	var put []*spec.Endpoint
	for _, e := range ask {
		shown := e
		if refused(e) {
			shown = standIn(in.standIn, e)
		}
		if shown == nil {
			remove = append(remove, e)
		} else if was := k.accepted.Find(e.Task, e.Network, e.Node); was == nil || !was.Equal(*shown) {
			put = append(put, copied(in.gossip, shown))
		}
	}
	k.accepted, k.away = k.accepted.Edit(put, remove), nil
	k.dismiss(v, in)
	if len(in.gossip.Endpoints) > 0 {
		v.Endpoints = v.Roster.Copies()
	}
	for _, e := range in.gossip.Away {
		if !present[e.Network] {
			continue
		}
		if k.away = append(k.away, e); !refused(&e) {
			v.Away = append(v.Away, e)
		}
	}
}

// dismiss gives a View the accepted endpoints. Those that the managers have dismissed keep only their routes: their
// programs may still serve clients of their own node, and need other services for that.
func (k *heard) dismiss(v *spec.View, in inputs) {
	var dismissed []*spec.Endpoint
	for i := 0; in.assigned != nil && i < len(in.assigned.Dismissed); i++ {
		d := in.assigned.Dismissed[i]
		if e := k.accepted.First(d.Task, d.Network); e != nil && e.Node != in.self {
			dismissed, v.Away = append(dismissed, e), append(v.Away, *e)
		}
	}
	if k.shownOf != k.accepted || !slices.Equal(dismissed, k.dismissed) {
		k.shown, k.shownOf, k.dismissed = k.accepted.Edit(nil, dismissed), k.accepted, dismissed
	}
	v.Roster = k.shown
}

// news returns the endpoints to ask about, and those that are gone from the present networks.
func (k *heard) news(verdicts Verdicts, announced *spec.Roster, present map[string]bool) (ask, gone []*spec.Endpoint) {
	all := verdicts == nil || !maps.Equal(present, k.present)
	for was, is := range announced.Since(k.announced) {
		if is == nil && k.present[was.Network] {
			gone = append(gone, was)
		} else if is != nil && present[is.Network] && !all {
			ask = append(ask, is)
		}
	}
	if all {
		for _, e := range announced.All() {
			if present[e.Network] {
				ask = append(ask, e)
			} else if k.present[e.Network] {
				gone = append(gone, e)
			}
		}
		return ask, gone
	}
	for _, key := range verdicts.Unsettled() {
		if e := announced.Find(key.Task, key.Network, key.Node); e != nil && present[e.Network] {
			ask = append(ask, e)
		}
	}
	return ask, gone
}

// copied returns an endpoint that doesn't keep a snapshot's whole list in memory.
func copied(from *gossip.Snapshot, e *spec.Endpoint) *spec.Endpoint {
	if len(from.Endpoints) > 0 {
		return new(*e)
	}
	return e
}
