package pairs

import (
	"cmp"
	"context"
	"slices"

	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/internal/feature/mesh/waytext"
	"github.com/shoalnet/shoal/internal/node/doctor"
	"github.com/shoalnet/shoal/internal/node/metrics"
	"github.com/shoalnet/shoal/spec"
)

// A report has so many paths, and so few in a large cluster.
const (
	reportedWays = 64
	reportedFew  = 4
)

// ways returns what each pair sends by, as the kernel has it. Those of WireGuard come first.
func (p *Part) ways() (all []*shoalv1.Way) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, x := range p.pairs {
		w := &shoalv1.Way{Node: x.Name, Kind: waytext.WireGuard}
		if p.have.Routed(x.Number) {
			w.Kind = waytext.ESP
		} else if why := cmp.Or(p.place.unable, x.why); why != nil {
			w.Why = doctor.OneLine(why.Error())
		}
		all = append(all, w)
	}
	slices.SortFunc(all, func(a, b *shoalv1.Way) int {
		return cmp.Or(cmp.Compare(b.GetKind(), a.GetKind()), cmp.Compare(a.GetNode(), b.GetNode()))
	})
	return all
}

// Report adds the ciphers of this node's paths to a report.
func (p *Part) Report(r *shoalv1.ReportRequest) {
	ways, most := p.ways(), reportedWays
	if p.cfg.Large() {
		most = reportedFew
	}
	r.Ways = append(r.Ways, ways[:min(len(ways), most)]...)
}

// Check says which paths use which cipher, and why. WireGuard is no fault.
func (p *Part) Check(_ context.Context, _ *doctor.Node, r *doctor.Report) {
	var texts []string
	nodes := map[string][]string{}
	for _, w := range p.ways() {
		text := waytext.Long(w)
		if nodes[text] == nil {
			texts = append(texts, text)
		}
		nodes[text] = append(nodes[text], w.GetNode())
	}
	for _, text := range texts {
		r.Add("cipher", doctor.OK("to "+spec.Few(nodes[text])+": "+text))
	}
	for _, f := range p.loop.Failed() {
		r.Add("cipher", doctor.Warn("can't set up ESP, so paths may use WireGuard: "+f.Object+": "+f.Err,
			"remove the cause, or start the agent with --cipher wireguard"))
	}
}

var descPaths = metrics.Desc("encrypted_paths", "Nodes that this one exchanges encrypted packets with, by the cipher.", "cipher")

// Collect counts the paths.
func (p *Part) Collect(out metrics.Sink) {
	counts := map[string]float64{}
	for _, w := range p.ways() {
		counts[w.GetKind()]++
	}
	for _, cipher := range []string{waytext.ESP, waytext.WireGuard} {
		out.Gauge(descPaths, counts[cipher], cipher)
	}
}
