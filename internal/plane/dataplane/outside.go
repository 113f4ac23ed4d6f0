package dataplane

import (
	"context"
	"maps"
	"net/netip"
	"slices"
	"time"

	"github.com/shoalnet/shoal/internal/plane/backends"
	"github.com/shoalnet/shoal/overlay"
	"github.com/shoalnet/shoal/spec"
)

// translateWait is how long a View waits for the host to translate its new stand-in addresses.
const translateWait = time.Second

// Checks are a node's own checks of servers outside of the cluster.
type Checks interface {
	// Follow gets each View, and checks its servers from then on.
	Follow(v *spec.View)
	// Verdict returns the result of a server's checks, or false if there is none.
	Verdict(at netip.AddrPort) (backends.Verdict, bool)
	// Pending reports whether a first result is about to come.
	Pending() bool
}

// outside adds the endpoints of outside servers to Views. It does nothing while no service has any.
type outside struct {
	heard  *spec.Roster // the last View's endpoints without those of servers
	merged *spec.Roster // and with them
	own    *spec.Roster // those of servers
	// spare are the endpoints of replaced servers that are up.
	spare []*spec.Endpoint
	// translations is the desired state of the plane Backends.
	translations backends.State
}

// add gives a View the endpoints of its outside servers.
func (k *outside) add(v *spec.View, checks Checks) {
	k.spare = nil
	var list []spec.Endpoint
	for _, s := range v.AllServices().With(spec.Backed) {
		for _, server := range s.Outside.Servers {
			node, up := wayTo(v, s, server, checks)
			if node == "" {
				continue // as with a replica on a dead node, its connections are reset
			}
			for _, on := range backends.StandIns(v, server) {
				e := server.Endpoint(s, on, node)
				if e.State = spec.EndpointDraining; up && server.Leaving == "" {
					e.State = spec.EndpointActive
				} else if up && server.Leaving == spec.BackendReplaced {
					k.spare = append(k.spare, &e)
				}
				list = append(list, e)
			}
		}
	}
	if len(list) == 0 {
		k.heard, k.merged, k.own = nil, nil, nil
		return
	}
	// Editing the last result keeps its indices, and lets the planes look only at what has changed.
	heard, own := v.AllEndpoints(), spec.NewRoster(list)
	var put, remove []*spec.Endpoint
	for _, r := range [][2]*spec.Roster{{heard, k.heard}, {own, k.own}} {
		for was, is := range r[0].Since(r[1]) {
			if is != nil {
				put = append(put, is)
			} else {
				remove = append(remove, was)
			}
		}
	}
	k.heard, k.own, k.merged = heard, own, k.merged.Edit(put, remove)
	if v.Roster = k.merged; len(v.Endpoints) > 0 {
		v.Endpoints = v.Roster.Copies()
	}
}

// wayTo returns the node that connects to a server for this one, and whether the server takes new connections. It returns no
// node if the server is lost.
func wayTo(v *spec.View, s *spec.Service, server spec.OutsideServer, checks Checks) (node string, up bool) {
	if !backends.Connects(s, v.Self) {
		for _, id := range slices.Concat(server.Via, s.Outside.Nodes) {
			if p, ok := v.Peer(id); ok && p.Routed() && p.Liveness != spec.PeerDead && !p.Dark {
				return id, slices.Contains(server.Via, id)
			}
		}
		return "", false
	}
	at, every := backends.CheckOf(&s.Spec, server)
	switch verdict, checked := checks.Verdict(at); {
	case every == 0:
		return v.Self, true
	case verdict.Lost:
		return "", false
	default:
		return v.Self, verdict.Up || !checked && server.Health == spec.BackendUp
	}
}

// fallBack returns a View in which replaced servers are active, if nothing else takes their service's connections. It
// gets the View of the load balancers, so that these change from a server to its successor in one step.
func (k *outside) fallBack(v *spec.View, waiting unrouted) *spec.View {
	if len(k.spare) == 0 {
		return v
	}
	endpoints := v.AllEndpoints()
	var put []*spec.Endpoint
	for _, e := range k.spare {
		takesOver := func(o *spec.Endpoint) bool {
			return o.State == spec.EndpointActive && o.Network == e.Network &&
				slices.ContainsFunc(o.Addrs, func(a netip.Addr) bool { return a.Is4() == e.Addrs[0].Is4() })
		}
		if waiting[routeOf(e)] == 0 && !slices.ContainsFunc(endpoints.Of(e.Service), takesOver) {
			put = append(put, new(*e))
			put[len(put)-1].State = spec.EndpointActive
		}
	}
	if len(put) == 0 {
		return v
	}
	c := *v
	if c.Roster = endpoints.Edit(put, nil); len(v.Endpoints) > 0 {
		c.Endpoints = c.Roster.Copies()
	}
	return &c
}

// addOutside completes a View with its outside servers. If it has new ones, addOutside returns when the host translates
// their stand-ins: conntrack would keep a connection untranslated that began before.
func (d *Dataplane) addOutside(ctx context.Context, v *spec.View) {
	if d.Backends == nil {
		return
	}
	k := &d.made.outside
	d.cfg.Checks.Follow(v)
	if !d.waited.Load() && d.cfg.Checks.Pending() {
		v.Complete = false // the load balancers keep what the last agent has found out
	}
	k.add(v, d.cfg.Checks)
	was := k.translations
	if k.translations = backends.Desired(v); len(k.translations.Servers) == 0 || maps.Equal(was.Servers, k.translations.Servers) {
		return
	}
	plane, gen := slices.Index(d.planes, Plane(d.Backends)), d.Backends.Set(k.translations)
	ctx, cancel := context.WithTimeout(ctx, translateWait)
	defer cancel()
	_ = d.progress.await(ctx, func(p *progress) bool { return p.have[plane] >= gen }) // the other planes can't wait longer
}

// desiredBackends doesn't use the load balancers' View, which lacks new networks for a moment.
func (d *Dataplane) desiredBackends(*spec.View) backends.State { return d.made.outside.translations }

func (d *Dataplane) readsBackends(c overlay.Change) bool {
	return c.Table == backends.TableName(d.cfg.Instance)
}
