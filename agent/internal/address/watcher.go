package address

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"sync/atomic"
	"time"

	"github.com/shoalnet/shoal/api"
	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/internal/base/sleep"
	"github.com/shoalnet/shoal/internal/diagnosis/cause"
	"github.com/shoalnet/shoal/internal/node/doctor"
	"github.com/shoalnet/shoal/internal/node/identity"
)

const (
	// lookEvery is the default of Watcher.Poll.
	lookEvery = time.Second
	// settleTime is how long a new address must stay. A program that sets up a device may add the old one later.
	settleTime = 500 * time.Millisecond
)

// Watcher notices that a running node has lost an address.
type Watcher struct {
	Machine Machine
	Self    *identity.Keeper
	Ends    chan<- End // must have room for one
	Changed func()     // is called when the managers should get a report
	// Poll is the time between two looks at the machine's addresses; 0: a second.
	Poll time.Duration

	lost atomic.Pointer[LostError]
}

// End asks the agent to stop the parts of a node. Without an error it starts them again, with another address.
type End struct {
	Of  *Watcher
	Err error
}

func (w *Watcher) end(err error) {
	select {
	case w.Ends <- End{w, err}:
	default: // the agent hasn't taken the last one yet
	}
}

// Restart has the agent start the node's parts again, with the address that its identity has now.
func (w *Watcher) Restart() { w.end(nil) }

// Displaced ends this node, which the leader has found on another machine.
func (w *Watcher) Displaced(at string) {
	w.end(fmt.Errorf("%w, at %s: to run it here, switch that machine off and restart this agent; "+
		"if this disk is a copy, run 'shoal leave --force' here and join again", ErrElsewhere, at))
}

// Run watches until ctx ends, or the node has another address.
func (w *Watcher) Run(ctx context.Context) {
	if len(bound(w.Self.Get())) == 0 {
		return
	}
	w.look()
	for seen := false; ; {
		pause := sleep.UntilBeat(cmp.Or(w.Poll, lookEvery))
		if seen {
			pause = settleTime
		}
		if !sleep.For(ctx, pause) {
			return
		}
		if w.lost.Load() == nil && w.Machine.whole(w.Self.Get()) {
			seen = false
			continue
		}
		moves := w.look()
		if moves && seen {
			w.end(nil)
			return
		}
		seen = moves
	}
}

// look notes where the node's addresses are, and reports whether one can be replaced.
func (w *Watcher) look() (moves bool) {
	homes, planned, err := w.Machine.plan(w.Self.Get())
	lost, _ := errors.AsType[*LostError](err)
	if was := w.lost.Swap(lost); (was == nil) != (lost == nil) {
		w.Changed()
	}
	if err == nil && len(planned) == 0 {
		w.Self.Update(func(id *identity.Identity) { id.Homes = homes })
	}
	return len(planned) > 0
}

// Report tells the leader of a lost address, which works if another one leads there.
func (w *Watcher) Report(req *shoalv1.ReportRequest) {
	if lost := w.lost.Load(); lost != nil {
		why := cause.New(cause.AddressLost, cause.Address, lost.Addr.String())
		req.Broken = append(req.Broken, &shoalv1.ReportRequest_Fault{Cause: api.Cause(why)})
	}
}

// Check reports the lost addresses of this node, and of the others.
func (w *Watcher) Check(_ context.Context, n *doctor.Node, r *doctor.Report) {
	if !w.Machine.whole(n.Self) {
		w.checkOwn(n.Self, r)
	}
	for _, other := range n.Cluster().Nodes {
		why := api.ToCause(other.GetCutOff().GetCause())
		if why.Code == cause.AddressLost && other.GetId() != n.Self.NodeID {
			r.Add("address", doctor.Error(other.GetName()+" "+cause.Text(why)+", so other nodes can't reach it",
				"run 'shoal doctor' there").Because(cause.AddressLost, cause.Address, why.Arg(cause.Address),
				cause.Nodes, cause.List(other.GetName())))
		}
	}
}

func (w *Watcher) checkOwn(id identity.Identity, r *doctor.Report) {
	_, moves, err := w.Machine.plan(id)
	if lost, ok := errors.AsType[*LostError](err); ok {
		r.Add("address", doctor.Error(fmt.Sprintf("this machine no longer has the address %s, so other nodes can't reach it", lost.Addr),
			lost.Hint()).Because(cause.AddressLost, cause.Address, lost.Addr.String()))
	}
	for _, mv := range moves {
		old := mv.from.Prefix.Addr().String()
		r.Add("address", doctor.Warn(fmt.Sprintf("this node is moving from the address %s to %s", old, mv.to.Prefix.Addr()),
			"wait a few seconds").Because(cause.AddressLost, cause.Address, old))
	}
}
