// Package certs keeps the certificates of routes on a node that runs the proxy, and answers the challenges of CAs.
//
// It asks the leader for changes, and keeps a copy on disk, so that the node serves HTTPS after a reboot while no
// manager answers. A node that doesn't run the proxy asks for nothing, and removes its copy.
package certs

import (
	"bytes"
	"context"
	"log/slog"
	"maps"
	"slices"
	"sync"
	"time"

	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/internal/base/sleep"
	"github.com/shoalnet/shoal/internal/node/assignment"
	"github.com/shoalnet/shoal/internal/node/wake"
	"github.com/shoalnet/shoal/spec"
)

const (
	fetchTimeout = time.Minute // the leader waits for a change for some seconds, and its first answer may be large
	fetchRetry   = 500 * time.Millisecond
)

// Managers are the calls that a Keeper makes to the leader.
type Managers interface {
	ProxyCertificates(context.Context, *shoalv1.ProxyCertificatesRequest) (
		*shoalv1.ProxyCertificatesResponse, error)
	ProxyChallenges(context.Context, *shoalv1.ProxyChallengesRequest) (
		*shoalv1.ProxyChallengesResponse, error)
	ListRoutes(context.Context, *shoalv1.ListRoutesRequest) (
		*shoalv1.ListRoutesResponse, error)
}

// Config is what a Keeper needs.
type Config struct {
	Node       string // ID
	Managers   Managers
	Assignment func() *assignment.Assignment
	// Dir returns the directory for the copy, which may change; empty: there is no copy.
	Dir func() string
	// Replaced returns a channel that is closed when other calls have found a new leader.
	Replaced func() <-chan struct{}
	Serving  func() bool // the proxy accepts connections
	Changed  func()      // is called when Current has changed
	Saved    func(error) // takes the result of each write
	Log      *slog.Logger
}

// Keeper holds a node's certificates for routes.
type Keeper struct {
	cfg        Config
	wake       chan struct{}
	challenges challenges

	// Only Run uses these.
	hosts map[string]spec.Certificate
	index uint64 // of the leader's last answer; 0: none
	files files

	mu      sync.Mutex
	current []spec.Certificate
}

// New returns a Keeper with the certificates that are on disk.
func New(cfg Config) *Keeper {
	k := &Keeper{cfg: cfg, wake: make(chan struct{}, 1), challenges: challenges{turn: make(chan struct{}, 1)}}
	if k.hosts = k.files.load(cfg.Dir(), cfg.Log); len(k.hosts) > 0 {
		k.publish()
	}
	return k
}

// Current returns one certificate for each host, sorted, and the same slice until one changes.
// It returns nil until the disk or the leader has said which there are.
func (k *Keeper) Current() []spec.Certificate {
	k.mu.Lock()
	defer k.mu.Unlock()
	return k.current
}

func (k *Keeper) publish() {
	list := make([]spec.Certificate, 0, len(k.hosts))
	for _, host := range slices.Sorted(maps.Keys(k.hosts)) {
		list = append(list, k.hosts[host])
	}
	k.mu.Lock()
	defer k.mu.Unlock()
	k.current = list
}

// Wake tells the Keeper that the assignment has changed.
func (k *Keeper) Wake() { wake.Up(k.wake) }

// hasRoutes reports whether the cluster has routes. All nodes have their services.
func hasRoutes(a *assignment.Assignment) bool {
	if a.Known() {
		for _, s := range a.AllServices().With(spec.Exposed) {
			if len(s.Spec.Routes) > 0 {
				return true
			}
		}
	}
	return false
}

// needed reports whether this node runs the proxy.
func (k *Keeper) needed() bool {
	a := k.cfg.Assignment()
	if !hasRoutes(a) {
		return false
	}
	self := a.Node(k.cfg.Node)
	return self != nil && a.Proxy.RunsOn(*self)
}

// Run follows the leader's certificates until ctx ends.
func (k *Keeper) Run(ctx context.Context) {
	for ctx.Err() == nil {
		if k.needed() {
			if resp, err := k.fetch(ctx); err == nil {
				k.take(ctx, resp)
			} else if k.needed() {
				k.cfg.Log.Debug("can't get the certificates of routes", "error", err)
				sleep.For(ctx, k.cfg.Assignment().Patience(fetchRetry))
			}
			continue
		}
		if k.cfg.Assignment().Known() && len(k.hosts)+len(k.files.stale) > 0 {
			k.take(ctx, &shoalv1.ProxyCertificatesResponse{All: true})
		}
		k.index = 0
		select {
		case <-ctx.Done():
		case <-k.wake:
		}
	}
}

// fetch waits for the leader's next answer. It gives up when there is another leader, or no more need.
func (k *Keeper) fetch(ctx context.Context) (*shoalv1.ProxyCertificatesResponse, error) {
	var watcher sync.WaitGroup
	defer watcher.Wait()
	ctx, cancel := context.WithTimeout(ctx, fetchTimeout)
	defer cancel()
	replaced := k.cfg.Replaced()
	watcher.Go(func() {
		defer cancel()
		for k.needed() {
			select {
			case <-ctx.Done():
				return
			case <-replaced:
				return
			case <-k.wake:
			}
		}
	})
	resp, err := k.cfg.Managers.ProxyCertificates(ctx, &shoalv1.ProxyCertificatesRequest{
		Node: k.cfg.Node, Since: k.index, Serving: k.cfg.Serving(),
	})
	if err != nil {
		return nil, err
	}
	return resp, nil
}

// take applies an answer, and saves what has changed.
func (k *Keeper) take(ctx context.Context, resp *shoalv1.ProxyCertificatesResponse) {
	var changed []string
	if resp.All {
		listed := make(map[string]bool, len(resp.Hosts))
		for _, h := range resp.Hosts {
			listed[h.Name] = true
		}
		for host := range k.hosts {
			if !listed[host] {
				delete(k.hosts, host)
				changed = append(changed, host)
			}
		}
	}
	for _, h := range resp.Hosts {
		switch had := k.hosts[h.Name]; {
		case bytes.Equal(had.Chain, h.Chain) && bytes.Equal(had.Key, h.Key) &&
			maps.EqualFunc(had.Logins, h.Logins, bytes.Equal):
			continue
		case len(h.Chain)+len(h.Logins) == 0:
			delete(k.hosts, h.Name)
		default:
			k.hosts[h.Name] = spec.Certificate{Hosts: []string{h.Name}, Chain: h.Chain, Key: h.Key, Logins: h.Logins}
		}
		changed = append(changed, h.Name)
	}
	if k.index = resp.Index; len(changed) > 0 || k.Current() == nil {
		k.publish()
		k.cfg.Changed()
	}
	k.cfg.Saved(k.files.save(ctx, k.cfg.Dir(), k.hosts, changed))
}
