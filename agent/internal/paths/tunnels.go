package paths

import (
	"context"
	"net/netip"
	"slices"
	"sync"
	"time"

	"github.com/shoalnet/shoal/internal/base/sleep"
	"github.com/shoalnet/shoal/spec"
)

// A new tunnel is silent until both ends have each other's keys, and have shaken hands. That is no fault.
const (
	// silentAfter is how long a tunnel must be silent before doctor and trace name it.
	silentAfter = 2 * time.Second
	// tunnelPatience is how long it must be silent before that costs a node its replicas. WireGuard repeats a lost
	// handshake after 5 s.
	tunnelPatience = 8 * time.Second
)

// tunnels has the addresses inside of WireGuard that don't answer. It counts only the time between readings of the
// devices, so a slow node doesn't blame a tunnel that has answered meanwhile.
type tunnels struct {
	mu    sync.Mutex
	since map[netip.Addr]time.Time
	read  time.Time
}

// note takes a reading of the devices.
func (t *tunnels) note(unheard []netip.Addr, now time.Time) {
	t.mu.Lock()
	defer t.mu.Unlock()
	since := make(map[netip.Addr]time.Time, len(unheard))
	for _, a := range unheard {
		if since[a] = t.since[a]; since[a].IsZero() {
			since[a] = now
		}
	}
	t.since, t.read = since, now
}

// silent returns the addresses that have not answered for at least some time.
func (t *tunnels) silent(d time.Duration) (out []netip.Addr) {
	t.mu.Lock()
	defer t.mu.Unlock()
	for a, since := range t.since {
		if t.read.Sub(since) >= d {
			out = append(out, a)
		}
	}
	return out
}

// anyNew reports whether one of some silent addresses has not had its time to answer.
func (t *tunnels) anyNew(unheard []netip.Addr) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	return slices.ContainsFunc(unheard, func(a netip.Addr) bool {
		since, known := t.since[a]
		return !known || t.read.Sub(since) < silentAfter
	})
}

// fail reports whether several nodes should answer by WireGuard, and all have been silent for at least some time.
// Only the keys in use count: while they change, a node has a second tunnel to each other one.
func (t *tunnels) fail(v *spec.View, d time.Duration) bool {
	silent := t.silent(d)
	if v == nil || len(silent) < 2 {
		return false
	}
	partners := 0
	for _, p := range v.Peers {
		if p.ID == v.Self || p.Liveness != spec.PeerAlive || !slices.ContainsFunc(v.AllEndpoints().On(p.ID), func(e *spec.Endpoint) bool {
			n, _ := v.Network(e.Network)
			return n.Encrypted
		}) {
			continue
		}
		if partners++; !slices.Contains(silent, v.Reach(spec.Network{Encrypted: true}, p)) {
			return false
		}
	}
	return partners > 1
}

// Observed is to be called after the overlay has read the kernel.
func (w *Watcher) Observed() {
	if w.cfg.Unheard != nil {
		w.tunnels.note(w.cfg.Unheard(), time.Now())
	}
}

// Unheard returns the addresses inside of WireGuard that have had time to answer, and don't.
func (w *Watcher) Unheard() []netip.Addr { return w.tunnels.silent(silentAfter) }

// awaitHandshakes waits until the new tunnels work, or have had their time. Probes pass WireGuard only if all networks do.
func (w *Watcher) awaitHandshakes(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, silentAfter)
	defer cancel()
	for pause := 2 * pathHurry; w.cfg.Unheard != nil && w.tunnels.anyNew(w.cfg.Unheard()); pause = min(2*pause, pathTick) {
		if w.cfg.Reread(); !sleep.For(ctx, pause) {
			return
		}
	}
}

// shakesHands reports whether a dead path may only lack its first handshake.
func (w *Watcher) shakesHands(d darkPath) bool {
	return !d.answered && time.Since(d.first) < tunnelPatience && w.encrypted()
}

// undecided reports whether WireGuard reaches nobody, or some path is dead, and it is too early to tell the managers.
func (w *Watcher) undecided() bool {
	v := w.cfg.View()
	dark, _ := w.paths.dark()
	return w.tunnels.fail(v, 0) && !w.tunnels.fail(v, tunnelPatience) || slices.ContainsFunc(dark, w.shakesHands)
}
