// Package onnode keeps a node's evidence of real connections, and tells it to trace, doctor, flows and the metrics.
package onnode

import (
	"context"
	"errors"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/internal/base/sleep"
	"github.com/shoalnet/shoal/internal/feature/evidence"
	"github.com/shoalnet/shoal/internal/node/wake"
	"github.com/shoalnet/shoal/internal/plane/reconcile"
	"github.com/shoalnet/shoal/spec"
)

const (
	batch      = 100 * time.Millisecond // between two reads of sightings
	judgeEvery = 500 * time.Millisecond
	idle       = time.Minute
)

// Config is what a Witness needs of its node.
type Config struct {
	Kernel evidence.Kernel // nil: the node has no evidence
	Name   func() string
	View   func() *spec.View
	Routes func() bool // the node runs the proxy
	// Walk computes a packet's way on this node.
	Walk func(context.Context, *shoalv1.TraceRequest) (*shoalv1.TraceResponse, error)
	// AimProxy gives a request for a replica the proxy's destination, or returns why the proxy sends nothing.
	AimProxy func(context.Context, *shoalv1.TraceRequest) *shoalv1.TraceResponse
	Log      *slog.Logger
}

// Witness is the part of the agent that looks at real packets.
type Witness struct {
	cfg      Config
	wake     chan struct{}
	attempts chan struct{}             // holds one for each call of Attempt
	covered  atomic.Pointer[spec.View] // whose namespaces the programs have
	tracked  tracked

	mu         sync.Mutex
	watcher    evidence.Watcher // nil: see blind
	blind      error
	tracker    *evidence.Tracker
	capture    capture
	load       evidence.Load
	routes     bool                 // as the programs have it
	tags       map[uint32]time.Time // of traces, with their ends
	coverAfter time.Time
	liveUntil  time.Time
	judged     time.Time
	pending    bool // the tracker has outcomes that time can change
	priority   evidence.Priority
}

var (
	errNoNetwork = errors.New("it has no network yet")
	errStopped   = errors.New("its agent is stopping")
)

// New returns a Witness. It sees nothing before Run.
func New(cfg Config) *Witness {
	return &Witness{
		cfg: cfg, wake: make(chan struct{}, 1), attempts: make(chan struct{}, maxAttempts),
		blind: errNoNetwork, tracker: evidence.NewTracker(), tags: map[uint32]time.Time{},
	}
}

// Passed tells the witness of a plane's pass, which may have made or removed a namespace.
func (w *Witness) Passed(p reconcile.Pass) {
	if p.Ops > 0 {
		w.covered.Store(nil)
	}
	if w.cfg.Kernel != nil && w.covered.Load() != w.cfg.View() {
		wake.Up(w.wake)
	}
}

func (w *Witness) scene() evidence.Scene {
	s := evidence.Scene{View: w.cfg.View(), Node: w.cfg.Name(), Routes: w.cfg.Routes(), Machine: w.cfg.Kernel}
	if s.View == nil {
		s.View = &spec.View{}
	}
	return s
}

// Run loads the programs when the node gets its first network, and reads their sightings until ctx ends.
func (w *Witness) Run(ctx context.Context) {
	if w.cfg.Kernel == nil {
		return
	}
	v := w.awaitNetwork(ctx)
	if v == nil {
		return
	}
	watcher, err := w.cfg.Kernel.Watch(uint16(v.Underlay.VXLANPort))
	w.setWatcher(watcher, err)
	if err != nil {
		w.cfg.Log.Info("trace and doctor can't see single packets, and use conntrack instead", "reason", err)
		return
	}
	var reader sync.WaitGroup
	reader.Go(func() {
		for watcher.Await(time.Hour) {
			wake.Up(w.wake)
			if !sleep.For(ctx, batch) {
				return
			}
		}
	})
	sleep.Loop(ctx, w.wake, func(time.Duration) time.Duration {
		wait := w.step(false)
		sleep.For(ctx, batch/2)
		return wait
	})
	w.setWatcher(nil, errStopped)
	watcher.Close()
	reader.Wait()
}

func (w *Witness) setWatcher(watcher evidence.Watcher, blind error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.watcher, w.blind = watcher, blind
	w.covered.Store(nil)
}

// awaitNetwork returns the first view in which the node has a task or a port, or nil if ctx ends first.
func (w *Witness) awaitNetwork(ctx context.Context) *spec.View {
	for {
		s := w.scene()
		// An adopted proxy has its ports before the node has a view.
		if s.View.Underlay.VXLANPort != 0 && (len(s.View.Sandboxes) > 0 || len(s.Ports()) > 0) {
			return s.View
		}
		w.covered.Store(s.View)
		select {
		case <-ctx.Done():
			return nil
		case <-w.wake:
		}
	}
}
