// Package onleader is the leader's part of backends outside of the cluster. It looks their host names up, checks their
// servers, and ends the handovers between servers and replicas. It stores each result, so that all nodes have the same
// servers, and a node can use one before its own first check.
package onleader

import (
	"cmp"
	"context"
	"errors"
	"log/slog"
	"net/netip"
	"reflect"
	"slices"
	"sync"
	"time"

	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/internal/base/sleep"
	"github.com/shoalnet/shoal/internal/leader"
	"github.com/shoalnet/shoal/internal/plane/backends"
	"github.com/shoalnet/shoal/internal/state"
	"github.com/shoalnet/shoal/spec"
)

const (
	// A look follows each change and each result, after rest at least. While a service has servers, it also follows
	// the clock.
	rest      = 20 * time.Millisecond
	lookEvery = 250 * time.Millisecond
	// repeatAfter is the time before a command is proposed again that has not had its effect, as in a full network.
	repeatAfter = 5 * time.Second
	// maxReached bounds the servers that one node can say it reaches.
	maxReached = 4096
	maxReason  = 200 // bytes
)

// Config is what a Keeper needs of its manager.
type Config struct {
	Network backends.Network
	Read    func(func(*state.State))
	Changed func() <-chan struct{} // returns a channel that the next change of the state closes
	Propose func(context.Context, state.Command) (state.Result, error)
	// Behind names the nodes that don't follow a service's last change yet.
	Behind func(*state.State, spec.Service) []string
	Log    *slog.Logger
}

// Keeper follows the services with backends while its manager leads.
type Keeper struct {
	cfg Config

	mu      sync.Mutex
	results map[string]results // by node, as it last reported
}

var _ interface {
	leader.Hearer
	leader.Runner
} = (*Keeper)(nil)

// New returns a Keeper.
func New(cfg Config) *Keeper { return &Keeper{cfg: cfg, results: map[string]results{}} }

// results has why a node doesn't reach each server that it checks, or "" if it does.
type results map[netip.AddrPort]string

// Hear takes the results of a node's checks.
func (k *Keeper) Hear(n spec.Node, r *shoalv1.ReportRequest) {
	got := results{}
	add := func(text, why string) {
		if at, err := netip.ParseAddrPort(text); err == nil && len(got) < maxReached {
			got[at] = why
		}
	}
	for _, text := range r.GetReachedBackends() {
		add(text, "")
	}
	for text, why := range r.GetMissedBackends() {
		add(text, leader.Clip(cmp.Or(why, "no answer"), maxReason))
	}
	k.mu.Lock()
	defer k.mu.Unlock()
	if k.results[n.ID] = got; len(got) == 0 {
		delete(k.results, n.ID)
	}
}

// resultOf returns a node's last result for a server, or false if it has told none.
func (k *Keeper) resultOf(node string, at netip.AddrPort) (backends.Verdict, bool) {
	k.mu.Lock()
	defer k.mu.Unlock()
	why, told := k.results[node][at]
	return backends.Verdict{Up: told && len(why) == 0, Why: why}, told
}

// reachedByNode reports whether a ready node reaches a server.
func (k *Keeper) reachedByNode(st *state.State, at netip.AddrPort) bool {
	k.mu.Lock()
	defer k.mu.Unlock()
	for id, got := range k.results {
		if n, ok := st.NodeByID(id); !ok || n.Status != spec.NodeReady {
			delete(k.results, id)
		} else if why, told := got[at]; told && len(why) == 0 {
			return true
		}
	}
	return false
}

// term is what a Keeper knows in one leadership.
type term struct {
	*Keeper
	checks   *backends.Checker
	names    *names
	services map[string]*memory // by ID
}

// Lead keeps the services' servers up to date until ctx ends.
func (k *Keeper) Lead(ctx context.Context) {
	if k.cfg.Network.Dial == nil {
		return
	}
	k.mu.Lock()
	clear(k.results)
	k.mu.Unlock()
	news := make(chan struct{}, 1)
	wake := func() { leader.Wake(news) }
	t := &term{Keeper: k, checks: backends.NewChecker(k.cfg.Network.Dial, wake), names: newNames(k.cfg.Network.Lookup, wake)}
	var wg sync.WaitGroup
	defer wg.Wait()
	defer t.names.wait()
	wg.Go(func() { t.checks.Run(ctx) })
	for sleep.For(ctx, rest) {
		changed := k.cfg.Changed()
		t.look(ctx)
		var later <-chan time.Time
		if len(t.services) > 0 {
			later = time.After(sleep.UntilBeat(lookEvery))
		}
		select {
		case <-ctx.Done():
		case <-changed:
		case <-news:
		case <-later:
		}
	}
}

// look starts the checks and lookups that the services need, and stores what has changed.
func (t *term) look(ctx context.Context) {
	now := time.Now()
	servers, hosts, services := backends.Paces{}, map[string]bool{}, map[string]*memory{}
	var commands []*state.ObserveBackends
	t.cfg.Read(func(st *state.State) {
		for _, v := range st.Backed() {
			for _, s := range v.Outside.Servers {
				if at, every := backends.CheckOf(&v.Spec, s); every > 0 && len(v.Spec.BackendConstraints) == 0 {
					servers.Add(at, backends.Pace{Every: every})
				}
			}
			for _, b := range v.Spec.ParsedBackends() {
				if b.Host != "" {
					hosts[b.Host] = true
				}
			}
			m := t.services[v.ID]
			if m == nil {
				m = &memory{}
			}
			services[v.ID] = m
			next := m.next(v, t.factsOf(st, v), now)
			if !same(next, *v.Outside) && (!same(next, m.proposed) || v.Version != v.Outside.SameTo || now.Sub(m.proposedAt) > repeatAfter) {
				commands = append(commands, &state.ObserveBackends{Service: v.ID, Version: v.Version, Outside: next})
				t.logChanges(v, next)
			}
		}
	})
	t.services = services
	t.checks.Want(servers)
	t.names.want(ctx, hosts)
	for _, c := range commands {
		switch _, err := t.cfg.Propose(ctx, state.Command{ObserveBackends: c}); {
		case err == nil:
			services[c.Service].proposed, services[c.Service].proposedAt = c.Outside, now
		case ctx.Err() == nil && !errors.Is(err, state.ErrConflict):
			t.cfg.Log.Warn("can't store the state of backends; retrying", "service", c.Service, "error", err)
		}
	}
}

// same reports whether two differ in nothing that the leader decides.
func same(a, b spec.Outside) bool {
	return a.KeepsReplicas == b.KeepsReplicas && slices.Equal(a.Failed, b.Failed) && slices.Equal(a.Nodes, b.Nodes) &&
		slices.EqualFunc(a.Servers, b.Servers, func(x, y spec.OutsideServer) bool { return reflect.DeepEqual(x, y) })
}

func (t *term) factsOf(st *state.State, v spec.Service) facts {
	return facts{
		answer: t.names.answer,
		nodes:  connecting(st, v),
		result: t.resultOf,
		check: func(at netip.AddrPort) (backends.Verdict, bool) {
			verdict, checked := t.checks.Verdict(at)
			if checked && !verdict.Reached && t.reachedByNode(st, at) {
				return backends.Verdict{Up: true}, true // a firewall may let only the workers through
			}
			return verdict, checked
		},
		refuse:   func(at netip.AddrPort) error { return refuse(st, v, at) },
		followed: func() bool { return len(t.cfg.Behind(st, v)) == 0 },
		replicaServes: func() bool {
			return slices.ContainsFunc(st.Tasks(state.TaskFilter{Service: v.ID}), func(t spec.Task) bool {
				return t.Live() && t.Status.State == spec.TaskRunning && (t.Status.Listened || v.Spec.ListenWithin() == 0)
			})
		},
	}
}

func (t *term) logChanges(v spec.Service, next spec.Outside) {
	for _, s := range next.Servers {
		i := slices.IndexFunc(v.Outside.Servers, func(was spec.OutsideServer) bool { return keyOf(was) == keyOf(s) })
		switch {
		case i < 0 || v.Outside.Servers[i].Health == s.Health:
		case s.Health == spec.BackendDown:
			t.cfg.Log.Warn("backend is down", "service", v.Spec.Name, "backend", s.String(), "error", s.Message)
		default:
			t.cfg.Log.Info("backend is up", "service", v.Spec.Name, "backend", s.String())
		}
	}
}
