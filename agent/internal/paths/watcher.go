package paths

import (
	"cmp"
	"context"
	"fmt"
	"log/slog"
	"net/netip"
	"slices"
	"strings"
	"sync"
	"time"

	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/internal/base/sleep"
	"github.com/shoalnet/shoal/internal/node/identity"
	"github.com/shoalnet/shoal/internal/node/wake"
	"github.com/shoalnet/shoal/internal/plane/reconcile"
	"github.com/shoalnet/shoal/internal/plane/throttle"
	"github.com/shoalnet/shoal/overlay"
	"github.com/shoalnet/shoal/spec"
)

// Config is what a Watcher needs of its node.
type Config struct {
	Instance string // prefix of the names of namespaces
	Self     func() identity.Identity
	View     func() *spec.View
	// Failed returns the objects of the overlay that can't be set up.
	Failed func() []reconcile.ObjectStatus
	// Announce tells the other nodes this node's MTU, and whether it answers probes.
	Announce func(mtu int, answers bool)
	Changed  func() // is called when a path dies or works again, or the verdict on the card changes
	// Watch gets the nodes whose death a client of this node would notice, whenever they are others.
	Watch func(nodes []string)
	// Reread has the overlay read the kernel soon, and so leads to a call of Observed.
	Reread func()
	// VolatileDir keeps the verdict on the network card until the machine boots; empty: nothing does.
	VolatileDir string

	// The functions below may be nil. See agent.Config.
	OpenProber      func(netns string) (Prober, error)
	Taps            Taps // nil: all networks count as busy
	Throttle        throttle.Kernel
	UnderlayMTU     func() int
	UnderlayDevices func() []string
	Unheard         func() []netip.Addr
	Missed          func(node string) // is told of each probe that wasn't answered in time

	EncryptionPort int // the first of WireGuard's two
	Log            *slog.Logger
}

// Watcher probes the data path to the nodes with which this one shares networks.
type Watcher struct {
	cfg     Config
	paths   *paths
	hurry   chan struct{} // size 1
	stir    chan struct{} // size 1: other nodes are watched
	traffic traffic
	broken  broken
	tunnels tunnels
	cards   cards

	overloads overloads
}

// New returns a Watcher. It probes nobody before Run and Follow.
func New(cfg Config) *Watcher {
	w := &Watcher{cfg: cfg, paths: newPaths(), hurry: make(chan struct{}, 1), stir: make(chan struct{}, 1)}
	w.paths.missed = cfg.Missed
	w.traffic = traffic{taps: cfg.Taps, instance: cfg.Instance, changed: make(chan struct{}, 1), idle: map[string]bool{},
		watch: func(nodes []string) {
			cfg.Watch(nodes)
			w.paths.watch(nodes)
			wake.Up(w.stir)
		}}
	w.overloads = overloads{news: make(chan struct{}, 1), outcomes: map[int]int{}}
	w.paths.outcome = w.overloads.note
	w.cards = cards{probing: make(chan struct{}, 1), tried: map[string]cardTry{}, spoiled: w.loadSpoiled()}
	return w
}

// Follow takes from a View whom to probe, and marks its peers whose data path is dead.
func (w *Watcher) Follow(v *spec.View) {
	w.paths.follow(v)
	w.paths.darken(v)
	w.traffic.follow(v)
}

// Probed waits until each path that is probed has worked, or is dead, and briefly for new tunnels. If WireGuard reaches
// no node, it also waits for the first handshake, or until the next report says that there is none.
func (w *Watcher) Probed(ctx context.Context) error {
	w.awaitHandshakes(ctx)
	w.awaitEchoes(ctx)
	w.awaitCertainty(ctx)
	for pause := 4 * pathHurry; w.undecided(); pause = min(2*pause, pathIdle) {
		if w.cfg.Reread(); !sleep.For(ctx, pause) {
			break
		}
	}
	return ctx.Err()
}

func (w *Watcher) awaitEchoes(ctx context.Context) {
	since := time.Now()
	if w.cfg.OpenProber == nil || w.paths.settled(since) {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, pathVerdicts)
	defer cancel()
	wake.Up(w.hurry)
	for sleep.For(ctx, pathHurry) && !w.paths.settled(since) {
	}
}

// awaitCertainty waits until each dead path works again, or the next report has it. The other ends find out a little
// later, so it waits for them, too.
func (w *Watcher) awaitCertainty(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, pathVerdicts)
	defer cancel()
	open := func() bool {
		dark, _ := w.paths.dark()
		return slices.ContainsFunc(dark, func(d darkPath) bool { return d.unsure() || time.Since(d.sure) < pathDark })
	}
	for open() && sleep.For(ctx, pathTick) {
	}
}

// Report adds the nodes whose data path is dead to a report, and the networks that this node can't carry.
func (w *Watcher) Report(req *shoalv1.ReportRequest) {
	v := w.cfg.View()
	req.Broken = append(req.Broken, w.broken.update(v, w.cfg.Failed(), w.tunnels.fail(v, tunnelPatience), time.Now())...)
	dark, _ := w.blocked()
	dark = slices.DeleteFunc(dark, func(d darkPath) bool { return d.unsure() || w.shakesHands(d) })
	if len(dark) > 0 {
		req.Broken = append(req.Broken, noVXLAN(w.cfg.Failed())...)
	}
	for _, d := range dark {
		req.DarkPeers = append(req.DarkPeers, d.id)
	}
}

// Run probes, while there is a namespace to probe from, and tells the others
// of this node's end of the data path.
func (w *Watcher) Run(ctx context.Context) {
	netns := spec.OverlayNetns(w.cfg.Instance, spec.PathNetwork)
	var conn Prober
	shut := func() {
		if conn != nil {
			conn.Close()
			conn = nil
		}
	}
	defer shut()
	var wg sync.WaitGroup
	defer wg.Wait()
	wg.Go(func() { w.watchCards(ctx) })
	if w.cfg.Throttle != nil {
		wg.Go(func() { w.limitTasks(ctx) })
	}
	if w.cfg.Taps != nil {
		wg.Go(func() {
			if err := w.traffic.run(ctx); ctx.Err() == nil {
				w.cfg.Log.Warn("can't tell idle networks from busy ones; watching all nodes closely", "error", err)
			}
		})
	}
	guess := deviceMTU(w.cfg.Self().Addr)
	var tried, hurried, serve time.Time
	serving := false
	timer := time.NewTimer(0)
	defer timer.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case <-timer.C:
		case <-w.stir:
		case <-w.hurry:
			tried, hurried = time.Time{}, time.Now()
			w.paths.hurry(hurried)
		}
		w.tellPath(guess)
		changed := false
		if conn != nil {
			err := conn.Check()
			if err == nil {
				err = conn.Read(func(from netip.Addr, seq uint16) {
					changed = w.paths.answer(from, seq, time.Now()) || changed
				})
			}
			if err != nil {
				w.cfg.Log.Debug("VXLAN probes failed", "error", err)
				shut()
			}
		}
		_, probed := w.paths.dark()
		if probed == 0 || w.cfg.OpenProber == nil {
			shut()
			timer.Reset(sleep.UntilBeat(pathBeat))
			continue
		}
		hurries := time.Since(hurried) < pathTick && !w.paths.settled(hurried)
		if timer.Reset(pathTick); hurries {
			timer.Reset(pathHurry)
		}
		if conn == nil {
			// While there is none, nothing is known: of what was asked before neither.
			if time.Since(tried) < pathIdle {
				continue
			}
			tried = time.Now()
			var err error
			if conn, err = w.cfg.OpenProber(netns); err != nil {
				conn = nil
				w.cfg.Log.Debug("can't send VXLAN probes", "error", err)
				continue
			}
			serving = false
		}
		if p, ok := conn.(streamProber); ok && !serving && !time.Now().Before(serve) {
			err := p.Serve()
			if serving, serve = err == nil, time.Now().Add(pathIdle); err != nil {
				w.cfg.Log.Debug("can't answer probes of TCP", "error", err)
			}
		}
		probes, dead := w.paths.tick(time.Now())
		for _, x := range probes {
			if err := conn.Send(x.to, x.seq); err != nil {
				w.cfg.Log.Debug("VXLAN probe failed", "to", x.to, "error", err)
			}
		}
		if !hurries {
			timer.Reset(w.paths.pause(time.Now(), sleep.UntilBeat(pathBeat)))
		}
		if changed || dead {
			w.pathsChanged()
		}
	}
}

// tellPath tells the other nodes of this node's end of the data path. It tells a guess of the MTU until the overlay
// has read the real one: TCP's segments are limited by it, and a connection that begins without that limit hangs.
func (w *Watcher) tellPath(guess int) {
	mtu := 0
	if w.cfg.UnderlayMTU != nil {
		mtu = cmp.Or(w.cfg.UnderlayMTU(), guess)
	}
	w.cfg.Announce(mtu, w.answersProbes())
}

// answersProbes tells whether the namespace that does is made.
func (w *Watcher) answersProbes() bool {
	v := w.cfg.View()
	if v == nil || !hasOverlay(v) {
		return false
	}
	// A network of the View that is shown has been made (see hold), and the
	// namespace of the probes with it, if nothing was in its way.
	for _, o := range w.cfg.Failed() {
		if o.Owner.Kind == overlay.PathOwner {
			return false
		}
	}
	return true
}

// pathsChanged says so, and has balancers and managers follow.
func (w *Watcher) pathsChanged() {
	if dark, _ := w.paths.dark(); len(dark) == 0 {
		w.cfg.Log.Info("all nodes reachable over VXLAN")
	} else {
		var names []string
		for _, d := range dark {
			names = append(names, fmt.Sprintf("%s (%s)", d.name, d.addr))
		}
		w.cfg.Log.Warn("nodes unreachable over VXLAN", "nodes", strings.Join(names, ", "), "open", w.pathPort())
	}
	w.cfg.Changed()
}

// encrypted reports whether the probes pass WireGuard.
func (w *Watcher) encrypted() bool {
	if v := w.cfg.View(); v != nil {
		return v.ProbeNetwork().SendsEncrypted()
	}
	return w.cfg.Self().Cluster.Encrypt
}

// pathPort is what the underlay has to let pass.
func (w *Watcher) pathPort() string {
	if w.encrypted() {
		return w.encryptionPorts()
	}
	return fmt.Sprintf("%d/udp", w.cfg.Self().Cluster.DataPathPort)
}

// encryptionPorts names the ports of WireGuard.
func (w *Watcher) encryptionPorts() string {
	return fmt.Sprintf("%d-%d/udp", w.cfg.EncryptionPort, w.cfg.EncryptionPort+1)
}
