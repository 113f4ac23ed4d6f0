package routecerts

import (
	"cmp"
	"context"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"github.com/mholt/acmez/v3/acme"

	"github.com/shoalnet/shoal/internal/base/sleep"
	"github.com/shoalnet/shoal/internal/state"
	"github.com/shoalnet/shoal/spec"
)

const (
	ordersAtOnce = 8
	batch        = 200         // changes in one command
	lookEvery    = time.Minute // timers miss a clock that is set, and a machine that was suspended
	storeRetry   = time.Second
)

// Config is what a Keeper needs of its manager.
type Config struct {
	Read    func(func(*state.State))
	Next    func() <-chan struct{} // is closed at the state's next change
	Propose func(context.Context, state.Command) (state.Result, error)
	// DefaultIssuer is the directory for a cluster that has chosen none; empty: the cluster's CA.
	DefaultIssuer string
	// DNSCommand is the program of the DNS provider spec.DNSCommand; empty: this manager has none.
	DNSCommand string
	Log        *slog.Logger
}

// Keeper looks after the certificates of routes while its manager leads.
type Keeper struct {
	cfg                 Config
	succeeded, failures atomic.Uint64 // orders
	registering         chan struct{} // has an element while an order looks for its account

	mu      sync.Mutex
	open    map[string]acme.Challenge // that proxies answer, by host
	orders  map[string]state.Order    // that are open, by host
	wishes  map[string]wish           // by host
	nodes   map[string]proxyNode      // by ID, as they asked last
	changed chan struct{}             // is closed when a host has changed
}

// New returns a Keeper that does nothing until Run is called.
func New(cfg Config) *Keeper {
	cfg.DefaultIssuer = cmp.Or(cfg.DefaultIssuer, spec.IssuerCluster)
	return &Keeper{cfg: cfg, open: map[string]acme.Challenge{}, orders: map[string]state.Order{}, wishes: map[string]wish{},
		registering: make(chan struct{}, 1), nodes: map[string]proxyNode{}, changed: make(chan struct{})}
}

// DefaultIssuer returns the directory for a cluster that has chosen none, or spec.IssuerCluster.
func (k *Keeper) DefaultIssuer() string { return k.cfg.DefaultIssuer }

// settings returns the cluster's issuer, with its default applied.
func (k *Keeper) settings(st *state.State) spec.Issuer {
	i := st.ProxySettings().Issuer
	i.Directory = cmp.Or(i.Directory, k.cfg.DefaultIssuer)
	return i
}

// look returns a host, and the settings that apply to it.
func (k *Keeper) look(name string) (h state.Host, settings spec.Issuer) {
	k.cfg.Read(func(st *state.State) { h, settings = st.Host(name), k.settings(st) })
	return k.withWish(h), settings
}

func (k *Keeper) propose(ctx context.Context, c state.ChangeCertificates) error {
	_, err := k.cfg.Propose(ctx, state.Command{ChangeCertificates: &c})
	return err
}

// store proposes changes until the managers have them, or ctx ends. A certificate that is dropped is ordered twice.
func (k *Keeper) store(ctx context.Context, changes ...state.CertificateChange) {
	for len(changes) > 0 && ctx.Err() == nil {
		err := k.propose(ctx, state.ChangeCertificates{Changes: changes})
		if err == nil {
			return
		}
		if sleep.For(ctx, storeRetry) {
			k.cfg.Log.Warn("can't store certificates of routes; retrying", "error", err)
		}
	}
}

// agenda is the work of one term as leader.
type agenda struct {
	index  uint64               // of the state that it knows
	later  map[string]time.Time // hosts with an action that isn't due
	wakeAt time.Time            // none is due before
	queue  []string             // hosts that wait for their order
	busy   map[string]bool      // these, and those that are being ordered
}

// Run signs, orders, renews and removes certificates until ctx ends, which is the end of the term as leader.
func (k *Keeper) Run(ctx context.Context) {
	k.mu.Lock()
	clear(k.nodes)
	clear(k.orders)
	clear(k.wishes)
	k.mu.Unlock()
	var orders sync.WaitGroup
	defer orders.Wait()
	a := &agenda{later: map[string]time.Time{}, busy: map[string]bool{}}
	done := make(chan string, ordersAtOnce)
	var ended []string
	for ctx.Err() == nil {
		changed := k.cfg.Next()
		k.act(ctx, a, append(k.news(a), ended...))
		for ended = nil; len(a.queue) > 0 && len(a.busy)-len(a.queue) < ordersAtOnce; a.queue = a.queue[1:] {
			host := a.queue[0]
			orders.Go(func() {
				k.orderIfDue(ctx, host)
				done <- host
			})
		}
		var due <-chan time.Time
		if len(a.later) > 0 {
			due = time.After(min(time.Until(a.wakeAt), lookEvery))
		}
		select {
		case <-ctx.Done():
		case <-changed:
		case <-due:
		case host := <-done:
			delete(a.busy, host)
			ended = []string{host}
		}
	}
}

// news returns the hosts that have changed or are due.
func (k *Keeper) news(a *agenda) (hosts []string) {
	k.cfg.Read(func(st *state.State) {
		hosts, _ = st.HostsSince(a.index)
		a.index = st.Index()
	})
	if len(hosts) > 0 {
		k.mu.Lock()
		close(k.changed)
		k.changed = make(chan struct{})
		k.mu.Unlock()
	}
	for _, host := range hosts {
		delete(a.later, host)
	}
	if now := time.Now(); !now.Before(a.wakeAt) {
		a.wakeAt = time.Time{}
		for host, at := range a.later {
			if at.After(now) {
				a.postpone(host, at)
			} else {
				delete(a.later, host)
				hosts = append(hosts, host)
			}
		}
	}
	return hosts
}

func (a *agenda) postpone(host string, at time.Time) {
	if a.later[host] = at; a.wakeAt.IsZero() || at.Before(a.wakeAt) {
		a.wakeAt = at
	}
}

// act does what is due for hosts, but only queues their orders.
func (k *Keeper) act(ctx context.Context, a *agenda, hosts []string) {
	var changes []state.CertificateChange
	for _, host := range hosts {
		h, settings := k.look(host)
		next, at := plan(h, settings)
		if ask, ok := k.askAt(h, settings); ok && next == order && ask.Before(at) {
			at = ask
		}
		switch {
		case next == nothing || ctx.Err() != nil || next == order && k.covering(host) != "":
		case at.After(time.Now()):
			a.postpone(host, at)
		case next == markUnused:
			changes = append(changes, state.CertificateChange{Host: host, Unused: time.Now().UnixMilli()})
		case next == remove:
			k.forgetHost(host)
			changes = append(changes, state.CertificateChange{Host: host, Remove: true})
		case next == sign:
			c := state.CertificateChange{Host: host}
			var err error
			if c.Issued, err = k.sign(ctx, host); err != nil {
				c.Failure = failed(h, spec.IssuerCluster, &orderError{message: oneLine(err.Error())}, time.Now())
			}
			changes = append(changes, c)
		case !a.busy[host]:
			a.busy[host], a.queue = true, append(a.queue, host)
		}
		if len(changes) == batch {
			k.store(ctx, changes...)
			changes = nil
		}
	}
	k.store(ctx, changes...)
}

// orderIfDue orders a host's certificate and stores the outcome, unless the host has changed while it waited.
// For a certificate that isn't due, it asks the CA when to renew it.
func (k *Keeper) orderIfDue(ctx context.Context, host string) {
	h, settings := k.look(host)
	next, at := plan(h, settings)
	if _, ok := k.askAt(h, settings); ok && next == order && at.After(time.Now()) {
		k.askWish(ctx, h, settings)
		return
	}
	if !byDNS(h, settings) {
		k.awaitProxies(ctx)
	}
	h, settings = k.look(host)
	if next, at := plan(h, settings); next != order || at.After(time.Now()) || ctx.Err() != nil || k.covering(host) != "" {
		return
	}
	certificate, failure := k.order(ctx, h, settings)
	h, now := k.look(host)
	switch {
	case ctx.Err() != nil:
	case failure == nil:
		k.succeeded.Add(1)
		k.cfg.Log.Info("certificate issued", "host", host, "issuer", settings.Directory)
		k.store(ctx, state.CertificateChange{Host: host, Issued: certificate})
		k.mu.Lock()
		delete(k.orders, host)
		k.mu.Unlock()
	case now == settings: // otherwise the new settings are tried at once
		k.failures.Add(1)
		k.cfg.Log.Warn("can't get a certificate; retrying", "host", host, "error", failure.message)
		k.store(ctx, state.CertificateChange{Host: host, Failure: failed(h, settings.Directory, failure, time.Now())})
	}
}

func (k *Keeper) forgetHost(host string) {
	k.mu.Lock()
	defer k.mu.Unlock()
	delete(k.orders, host)
	delete(k.wishes, host)
}
