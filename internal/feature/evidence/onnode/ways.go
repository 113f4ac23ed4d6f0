package onnode

import (
	"context"
	"net/netip"
	"slices"
	"sync"
	"time"

	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/internal/diagnosis/cause"
	"github.com/shoalnet/shoal/internal/feature/evidence"
	"github.com/shoalnet/shoal/internal/feature/trace"
)

// maxFaults bounds the faults that doctor lists, and whose rules are looked up.
const maxFaults = 8

// findings is the node's record at one time.
type findings struct {
	evidence.Scene
	ways   []evidence.Summary
	faults []evidence.Fault
	blind  error
	busy   bool // the tap has lately been off
}

// findings returns the record. Conntrack stands in for the programs where they don't run.
func (w *Witness) findings() findings {
	w.step(true)
	f, now := findings{Scene: w.scene()}, time.Now()
	w.mu.Lock()
	f.ways, f.faults, f.blind = w.tracker.Ways(now), w.tracker.Faults(f.Scene, now), w.blind
	f.busy = w.watcher != nil && now.Sub(w.tap.rested) < evidence.BrokenAfter
	w.mu.Unlock()
	if !f.busy && (f.blind == nil || f.blind == errNoNetwork) {
		return f
	}
	// A busy node has no socket that repeats the packets which it only forwards. The host's conntrack has those.
	places := f.Places()
	if f.busy {
		places = places[:1]
	}
	type call struct {
		client netip.Addr
		asked  netip.AddrPort
	}
	known := map[call]bool{}
	for _, way := range f.ways {
		if way.Failing || now.Sub(way.WorkedAt) < evidence.BrokenAfter {
			known[call{way.Ends.Client, way.Ends.Asked}] = true
		}
	}
	record := w.tracked.read(w.cfg.Kernel, f.Scene, places)
	f.ways = append(f.ways, slices.DeleteFunc(record.Ways(now), func(x evidence.Summary) bool { return known[call{x.Ends.Client, x.Ends.Asked}] })...)
	f.faults = append(f.faults, slices.DeleteFunc(record.Faults(f.Scene, now), func(x evidence.Fault) bool {
		return slices.ContainsFunc(x.Ways, func(way evidence.Way) bool { return known[call{way.Ends.Client, way.Ends.Asked}] })
	})...)
	return f
}

// tracked is a record that is made of conntrack's entries when somebody asks.
type tracked struct {
	mu     sync.Mutex
	record *evidence.Record // it doesn't change
	until  time.Time
}

func (t *tracked) read(kernel evidence.Kernel, s evidence.Scene, places []evidence.Place) *evidence.Record {
	t.mu.Lock()
	defer t.mu.Unlock()
	start := time.Now()
	if start.Before(t.until) {
		return t.record
	}
	var all []evidence.Outcome
	for _, place := range places {
		if place.Kind != evidence.InTask {
			outcomes, _ := kernel.Tracked(&place) // a namespace may just have gone
			all = append(all, outcomes...)
		}
	}
	slices.SortFunc(all, func(a, b evidence.Outcome) int { return a.Since.Compare(b.Since) })
	t.record = evidence.NewRecord()
	for _, o := range all {
		// Several namespaces track a connection. The one that knows its client best counts.
		e, ours := s.Ends(o.Way)
		inside := e.Kind == evidence.FromTask || e.Kind == evidence.FromProxy
		if ours && inside == (o.Way[0].Place.Kind == evidence.InNetwork) {
			t.record.Add(e, o, evidence.Outcome{})
		}
	}
	t.until = time.Now().Add(min(100*time.Since(start), evidence.BrokenAfter/2))
	return t.record
}

// fault is an evidence.Fault in words.
type fault struct {
	evidence.Fault
	seen *shoalv1.SeenConnection
}

// explain puts the faults into words, with the rule that the computed way names. It leaves out those that Shoal's
// own rules cause, which isolate on purpose.
func (w *Witness) explain(ctx context.Context, f findings) (out []fault) {
	for i, x := range f.faults {
		e, o := x.Ways[0].Ends, x.Ways[0].Last
		seen := f.Describe(e, o)
		if i < maxFaults && seen.GetEnd() == evidence.EndDropped && o.Stage <= evidence.FirstAnswer && e.From == "" && e.Kind != evidence.FromProxy {
			resp, _ := w.cfg.Walk(ctx, &shoalv1.TraceRequest{ // without the computed way, the words of the evidence stand
				Task: e.ClientTask, Outside: e.Kind == evidence.FromOutside, Protocol: e.Protocol, Src: e.Client.String(),
				SrcPort: uint32(o.Way[0].Src.Port()), Dst: e.Asked.Addr().String(), DstPort: uint32(e.Asked.Port()),
			})
			if steps := resp.GetSteps(); len(steps) > 0 && (resp.GetEnd() == trace.Dropped || resp.GetEnd() == trace.Refused) {
				if last := steps[len(steps)-1]; last.GetRule() != "" && last.GetWhere() == "host" && last.GetKind() == "" &&
					o.Lost[len(o.Lost)-1].ByFirewall() && resp.GetCause().GetCode() != cause.HostFirewall {
					continue
				}
				seen.Verdict = resp.GetEnd() + " at " + f.Node + ": " + resp.GetReason()
				if resp.GetHint() != "" {
					seen.Hint = resp.GetHint()
				}
			}
		}
		out = append(out, fault{x, seen})
	}
	return out
}

// wire returns some of the ways as the API has them. describe puts a way's last connection into words.
func (w *Witness) wire(ctx context.Context, f findings, describe func(evidence.Ends, evidence.Outcome) *shoalv1.SeenConnection) (out []*shoalv1.SeenWay) {
	broken := map[evidence.Ends]bool{}
	for _, x := range w.explain(ctx, f) {
		for _, way := range x.Ways {
			broken[way.Ends] = true
		}
	}
	ago := func(t time.Time) int64 {
		if t.IsZero() {
			return 0
		}
		return max(1, time.Since(t).Milliseconds())
	}
	for _, way := range f.ways {
		out = append(out, &shoalv1.SeenWay{
			Last: describe(way.Ends, way.Last), Failed: way.Failed, FailedAgoMs: ago(way.FailedAt), WorkedAgoMs: ago(way.WorkedAt),
			Failing: way.Failing, Mixed: way.Mixed, Broken: broken[way.Ends],
		})
	}
	return out
}

// Failed returns the ways on which connections have failed lately.
func (w *Witness) Failed(ctx context.Context) []*shoalv1.SeenWay {
	if w.cfg.Kernel == nil {
		return nil
	}
	f := w.findings()
	f.ways = slices.DeleteFunc(f.ways, func(way evidence.Summary) bool { return way.Failed == 0 })
	return w.wire(ctx, f, f.Describe)
}
