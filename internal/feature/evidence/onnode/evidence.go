package onnode

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"connectrpc.com/connect"

	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/internal/base/sleep"
	"github.com/shoalnet/shoal/internal/diagnosis/prose"
	"github.com/shoalnet/shoal/internal/feature/evidence"
	"github.com/shoalnet/shoal/internal/node/wake"
)

const (
	lease          = maxWait + 2*time.Second // of a trace's watch
	maxTraces      = 64                      // at a time, as the programs' map has it
	maxConnections = 256                     // in an answer
)

func (w *Witness) missing() error {
	if w.cfg.Kernel == nil {
		return connect.NewError(connect.CodeUnimplemented, errors.New("this node can't look at packets"))
	}
	return nil
}

// Evidence serves the call of that name.
func (w *Witness) Evidence(ctx context.Context, req *shoalv1.EvidenceRequest) (*shoalv1.EvidenceResponse, error) {
	if err := w.missing(); err != nil {
		return nil, err
	}
	if err := w.watch(req); err != nil {
		return nil, err
	}
	asked := atPorts(req.GetPorts())
	if len(req.GetPorts()) > 0 && !req.GetLive() {
		w.awaitOutcomes(ctx, asked)
	}
	f := w.findings()
	wake.Up(w.wake) // the loop ends the watch
	resp := &shoalv1.EvidenceResponse{NowMs: time.Now().UnixMilli(), Busy: f.busy}
	if f.blind != nil {
		resp.Blind = prose.Short(f.blind.Error())
	}
	// The tracker has a monotonic clock, which the machine's may have left.
	after := time.Now().Add(-time.Duration(min(resp.GetNowMs()-req.GetAfterMs(), time.Hour.Milliseconds())) * time.Millisecond)
	w.mu.Lock()
	conns := w.tracker.Since(after)
	resp.Skips = w.load.Skips
	w.mu.Unlock()
	for _, c := range conns {
		if wants(req, &c) && len(resp.Connections) < maxConnections {
			resp.Connections = append(resp.Connections, f.Detail(c.Ends, c.Outcome))
		}
	}
	f.ways = slices.DeleteFunc(f.ways, func(way evidence.Summary) bool { return !asked(way.Ends) })
	if len(f.ways) > 0 && !req.GetLive() {
		resp.Ways = w.wire(ctx, f, f.Detail)
	}
	return resp, nil
}

// atPorts returns a test for the ends that have one of some ports. Port 0 stands for all.
func atPorts(ports []uint32) func(evidence.Ends) bool {
	return func(e evidence.Ends) bool {
		return slices.ContainsFunc(ports, func(port uint32) bool {
			matchesAll := port == 0 || e.Port() == 0
			return matchesAll || port == uint32(e.Asked.Port()) || port == uint32(e.Server.Port())
		})
	}
}

// wants reports whether a trace gets a connection. It gets its own ones, and if it is live, those of users at its ports.
func wants(req *shoalv1.EvidenceRequest, c *evidence.Followed) bool {
	first := c.Outcome.Opening[0]
	if first.Notes&evidence.Tagged != 0 {
		return first.Seq>>8 == req.GetTag()
	}
	return req.GetLive() && c.Ours && atPorts(req.GetPorts())(c.Ends)
}

// awaitOutcomes waits for the end of connections in trouble. A client may have failed, and its user may trace, before the node can tell.
func (w *Witness) awaitOutcomes(ctx context.Context, asked func(evidence.Ends) bool) {
	w.step(true)
	w.mu.Lock()
	wait := w.tracker.Undecided(time.Now(), asked)
	w.mu.Unlock()
	if wait > 0 {
		sleep.For(ctx, wait)
	}
}

// watch begins, renews or ends the watch of a request's trace.
func (w *Witness) watch(req *shoalv1.EvidenceRequest) error {
	w.mu.Lock()
	defer w.mu.Unlock()
	_, known := w.tags[req.GetTag()]
	switch {
	case w.watcher == nil || !req.GetWatch() && !known:
	case !req.GetWatch():
		w.tags[req.GetTag()] = time.Time{}
	case !known && len(w.tags) >= maxTraces:
		return connect.NewError(connect.CodeResourceExhausted, fmt.Errorf("%d traces already run on this node: try again in a moment", maxTraces))
	default:
		w.tags[req.GetTag()] = time.Now().Add(lease)
		if req.GetLive() {
			w.liveUntil = w.tags[req.GetTag()]
		}
	}
	return nil
}
