// Package workload runs clients that create, read, change and remove a few shared objects at the same time,
// through all nodes. It records their commands for package history.
package workload

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"connectrpc.com/connect"

	"github.com/shoalnet/shoal/internal/api/client"
	"github.com/shoalnet/shoal/internal/base/sleep"
	"github.com/shoalnet/shoal/internal/testkit/chaos/history"
)

// Node is an agent that clients talk to.
type Node struct{ Name, Socket string }

// Options are the settings of Start.
type Options struct {
	Nodes   []Node
	Name    string    // of the objects, one of each kind; it must not have been used before
	Labeled string    // ID of the node that gets a label of that name
	Seed    uint64    // of the clients' choices
	Epoch   time.Time // from which the history counts its times
}

// timeouts are those of a node's clients. The first gives up soon, and so keeps asking a node that has a
// fault. The second outlasts all repetitions of a command whose leader was lost.
var timeouts = []time.Duration{time.Second, 30 * time.Second}

const (
	maxPause     = 60 * time.Millisecond  // between two commands of a client
	troublePause = 200 * time.Millisecond // more, while its node gives no answers
)

// Workload is a set of running clients.
type Workload struct {
	o       Options
	kinds   []kind
	paused  atomic.Bool
	stop    context.CancelFunc
	running sync.WaitGroup

	mu  sync.Mutex
	ops []history.Op
}

// Start starts the clients. They run until Stop is called or ctx ends.
func Start(ctx context.Context, o Options) *Workload {
	// Services have most commands, so they get two shares.
	w := &Workload{o: o, kinds: []kind{services, services, configs, networks, nodeLabels(o.Labeled)}}
	wanted, stop := context.WithCancel(ctx)
	w.stop = stop
	for i, n := range o.Nodes {
		for j, timeout := range timeouts {
			u := w.newUser(i*len(timeouts)+j, n, timeout)
			w.running.Go(func() { u.run(ctx, wanted) })
		}
	}
	return w
}

// Pause keeps the clients from starting commands, until resume is called.
func (w *Workload) Pause() (resume func()) {
	w.paused.Store(true)
	return func() { w.paused.Store(false) }
}

// Stop waits for the commands in progress, and ends the clients.
func (w *Workload) Stop() {
	w.stop()
	w.running.Wait()
}

// History returns the commands that have ended.
func (w *Workload) History() []history.Op {
	w.mu.Lock()
	defer w.mu.Unlock()
	return slices.Clone(w.ops)
}

// Finish reads each object through a manager, so that the history shows the final state, and removes it.
func (w *Workload) Finish(ctx context.Context, manager Node) error {
	u := w.newUser(len(w.o.Nodes)*len(timeouts), manager, slices.Max(timeouts))
	var errs []error
	for _, k := range w.kinds {
		remove := history.Remove
		if k.changes[remove] == nil {
			remove = history.Put
		}
		for _, verb := range []history.Verb{history.Read, remove} {
			outcome, err := u.do(ctx, k, verb, "")
			// A node that was replaced has no labels left.
			if !answered(outcome) && connect.CodeOf(err) != connect.CodeFailedPrecondition {
				errs = append(errs, fmt.Errorf("%s %s %s: %w", verb, k.name, w.o.Name, err))
			}
		}
	}
	return errors.Join(errs...)
}

// A user is one client.
type user struct {
	w       *Workload
	id      int
	node    string
	client  *client.Client
	timeout time.Duration
	last    map[string]reading // by kind
}

func (w *Workload) newUser(id int, n Node, timeout time.Duration) *user {
	return &user{w: w, id: id, node: n.Name, client: client.New(n.Socket), timeout: timeout, last: map[string]reading{}}
}

// run gives commands while they are wanted. After one without an answer it only reads, until the node
// answers again: each change with an unknown outcome lets the checker accept more.
func (u *user) run(ctx, wanted context.Context) {
	rng := rand.New(rand.NewPCG(u.w.o.Seed, uint64(u.id)))
	trouble := false
	for n := 1; sleep.For(wanted, time.Duration(rng.Int64N(int64(maxPause)))); n++ {
		if u.w.paused.Load() || trouble && !sleep.For(wanted, troublePause) {
			continue
		}
		k := u.w.kinds[rng.IntN(len(u.w.kinds))]
		verbs := slices.Sorted(maps.Keys(k.changes))
		verb, value := verbs[rng.IntN(len(verbs))], fmt.Sprintf("%d.%d", u.id, n)
		switch {
		case trouble, rng.IntN(2) == 0, verb == history.Swap && u.last[k.name].version == 0:
			verb, value = history.Read, ""
		case verb == history.Remove, verb == history.Put && rng.IntN(4) == 0:
			value = ""
		}
		outcome, err := u.do(ctx, k, verb, value)
		trouble = !answered(outcome) && connect.CodeOf(err) != connect.CodeAborted // another client was quicker
	}
}

// do gives one command, and records it.
func (u *user) do(ctx context.Context, k kind, verb history.Verb, value string) (history.Outcome, error) {
	ctx, cancel := context.WithTimeout(ctx, u.timeout)
	defer cancel()
	name := u.w.o.Name
	op := history.Op{Client: u.id, Node: u.node, Key: k.name + " " + name, Verb: verb, Value: value}
	if verb == history.Swap {
		op.Expected = u.last[k.name].value
	}
	var err error
	op.Start = time.Since(u.w.o.Epoch)
	if verb == history.Read {
		u.last[k.name], err = k.read(ctx, u.client, name)
		op.Value = u.last[k.name].value
	} else {
		err = k.changes[verb](ctx, u.client, name, value, u.last[k.name])
	}
	op.End = time.Since(u.w.o.Epoch)
	deadline, _ := ctx.Deadline()
	op.Outcome = outcomeOf(err, ctx.Err() != nil || time.Until(deadline) < deadlineSlack)
	u.w.mu.Lock()
	defer u.w.mu.Unlock()
	u.w.ops = append(u.w.ops, op)
	return op.Outcome, err
}

// deadlineSlack covers the agents' copy of a deadline, which is rounded down to milliseconds.
const deadlineSlack = 5 * time.Millisecond

// outcomeOf returns what an error says of a command, like the command line's field "change".
func outcomeOf(err error, timedOut bool) history.Outcome {
	switch {
	case err == nil:
		return history.Done
	case timedOut, client.IsUnknownOutcome(err):
		return history.Unknown
	case connect.CodeOf(err) == connect.CodeNotFound:
		return history.Missing
	case connect.CodeOf(err) == connect.CodeAlreadyExists:
		return history.Exists
	}
	return history.Refused
}

func answered(o history.Outcome) bool { return o != history.Refused && o != history.Unknown }
