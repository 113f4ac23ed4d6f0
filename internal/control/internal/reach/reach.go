// Package reach finds out which nodes are cut off, from the blocked paths and broken networks that nodes report.
package reach

import (
	"context"
	"log/slog"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/shoalnet/shoal/internal/base/sleep"
	"github.com/shoalnet/shoal/internal/leader"
	"github.com/shoalnet/shoal/internal/state"
	"github.com/shoalnet/shoal/spec"
)

// judgeEvery is how often the verdicts are checked without a new report: nodes also go down and come back.
const judgeEvery = 500 * time.Millisecond

// Config is what a Keeper needs of its manager.
type Config struct {
	Read    func(func(*state.State))
	Propose func(context.Context, state.Command) (state.Result, error)
	// Alive returns a function that reports whether a node shows signs of life.
	Alive func() func(id string) bool
	// Warm returns how long a new leader waits for the reports of so many nodes before it lifts a verdict.
	Warm func(nodes int) time.Duration
	Log  *slog.Logger
}

// Report is what a node says of its data path.
type Report struct {
	Dark []string // IDs of the nodes that don't answer it
	// Broken has what it can't set up, by the network's ID. The ID "" stands for all networks.
	Broken map[string]spec.Cause
}

// Keeper has the nodes' reports while its manager leads, and stores its verdicts.
type Keeper struct {
	cfg     Config
	judging sync.Mutex // one proposal at a time

	mu      sync.Mutex
	began   time.Time
	reports map[string]Report // by node, without empty ones
	stored  bool              // the state may have a verdict
}

var _ interface {
	leader.Beginner
	leader.Runner
} = (*Keeper)(nil)

// New returns a Keeper without reports.
func New(cfg Config) *Keeper { return &Keeper{cfg: cfg, reports: map[string]Report{}} }

// Begin forgets the reports of an earlier leadership.
func (k *Keeper) Begin(uint64) {
	k.mu.Lock()
	defer k.mu.Unlock()
	k.began, k.reports, k.stored = time.Now(), map[string]Report{}, true
}

// Lead keeps the verdicts up to date until ctx ends.
func (k *Keeper) Lead(ctx context.Context) {
	for sleep.Beat(ctx, judgeEvery) {
		if err := k.judge(ctx); err != nil && ctx.Err() == nil {
			k.cfg.Log.Warn("can't store which nodes are cut off; retrying", "error", err)
		}
	}
}

// Hear takes a node's report. It returns when the state has the verdicts that follow from it, so that the scheduler
// knows them before it hears that a replica runs there.
func (k *Keeper) Hear(ctx context.Context, node string, r Report, spend func() error) error {
	r.Dark = r.Dark[:min(len(r.Dark), spec.MaxNodes)]
	k.mu.Lock()
	was := k.reports[node]
	k.mu.Unlock()
	if slices.Equal(was.Dark, r.Dark) && maps.Equal(was.Broken, r.Broken) {
		return nil
	}
	if err := spend(); err != nil {
		return err
	}
	k.mu.Lock()
	if k.reports[node] = r; len(r.Dark)+len(r.Broken) == 0 {
		delete(k.reports, node)
	}
	k.mu.Unlock()
	return k.judge(ctx)
}

// Unreached returns, by a ready node's ID, the sorted names of the ready nodes that it exchanges no packets with.
func (k *Keeper) Unreached(st *state.State) map[string][]string {
	k.mu.Lock()
	defer k.mu.Unlock()
	nodes := func(id string) (spec.Node, bool) { return ready(st, id) }
	out := map[string][]string{}
	for id, others := range blocked(k.reports, nodes) {
		out[id] = names(others, nodes)
	}
	return out
}

func ready(st *state.State, id string) (spec.Node, bool) {
	n, ok := st.NodeByID(id)
	return n, ok && n.Status == spec.NodeReady
}

// judge stores the verdicts that have changed.
func (k *Keeper) judge(ctx context.Context) error {
	k.judging.Lock()
	defer k.judging.Unlock()
	k.mu.Lock()
	reports, began, stored := maps.Clone(k.reports), k.began, k.stored
	k.mu.Unlock()
	if len(reports) == 0 && !stored {
		return nil
	}
	alive, now := k.cfg.Alive(), time.Now()
	var changes []state.NodeCutOff
	k.cfg.Read(func(st *state.State) {
		for id, r := range reports {
			r.Broken = maps.Clone(r.Broken)
			maps.DeleteFunc(r.Broken, func(network string, _ spec.Cause) bool { // a node remembers removed ones, too
				_, err := st.Network(network)
				return network != "" && err != nil
			})
			reports[id] = r
		}
		// A node that dies is unreachable, too, but nobody else is to blame.
		found := verdicts(reports, func(id string) (spec.Node, bool) {
			n, ok := ready(st, id)
			return n, ok && alive(id)
		})
		warm := now.Sub(began) > k.cfg.Warm(st.NodeCount())
		concerned := st.NodesWhere(func(n *spec.Node) bool { return n.CutOff != nil || found[n.ID] != nil })
		stored = len(concerned) > 0
		for _, n := range concerned {
			c := found[n.ID]
			if c.Same(n.CutOff) || !warm && n.CutOff != nil {
				continue
			}
			if c != nil {
				if c.Since = now.UnixMilli(); n.CutOff != nil {
					c.Since = n.CutOff.Since
				}
			}
			changes = append(changes, state.NodeCutOff{ID: n.ID, CutOff: c})
		}
	})
	k.mu.Lock()
	k.stored = stored
	k.mu.Unlock()
	if len(changes) == 0 {
		return nil
	}
	_, err := k.cfg.Propose(ctx, state.Command{SetCutOff: &state.SetCutOff{Nodes: changes}})
	return err
}
