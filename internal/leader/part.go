package leader

import (
	"context"
	"sync"

	"github.com/prometheus/client_golang/prometheus"

	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/spec"
)

// A part has any of these methods, and those of prometheus.Collector for what only the leader exports.
type (
	// Beginner forgets what it knows of earlier terms. No call is answered before that.
	Beginner interface{ Begin(term uint64) }
	// Runner has loops, which end with the leadership.
	Runner interface{ Lead(ctx context.Context) }
	// Hearer keeps in memory what a node repeats in each report.
	Hearer interface {
		Hear(n spec.Node, r *shoalv1.ReportRequest)
	}
	// Amender returns a node with what its report says, to be stored.
	Amender interface {
		Amend(n spec.Node, r *shoalv1.ReportRequest) spec.Node
	}
)

// Parts calls each method on the parts that have it, in their order.
type Parts []any

func each[T any](parts Parts, do func(T)) {
	for _, p := range parts {
		if p, ok := p.(T); ok {
			do(p)
		}
	}
}

// Begin implements [Beginner].
func (ps Parts) Begin(term uint64) { each(ps, func(p Beginner) { p.Begin(term) }) }

// Lead runs all loops side by side, and waits for them.
func (ps Parts) Lead(ctx context.Context) {
	var wg sync.WaitGroup
	each(ps, func(p Runner) { wg.Go(func() { p.Lead(ctx) }) })
	wg.Wait()
}

// Hear implements [Hearer].
func (ps Parts) Hear(n spec.Node, r *shoalv1.ReportRequest) {
	each(ps, func(p Hearer) { p.Hear(n, r) })
}

// Amend implements [Amender].
func (ps Parts) Amend(n spec.Node, r *shoalv1.ReportRequest) spec.Node {
	each(ps, func(p Amender) { n = p.Amend(n, r) })
	return n
}

// Describe implements prometheus.Collector.
func (ps Parts) Describe(ch chan<- *prometheus.Desc) {
	each(ps, func(p prometheus.Collector) { p.Describe(ch) })
}

// Collect implements prometheus.Collector.
func (ps Parts) Collect(ch chan<- prometheus.Metric) {
	each(ps, func(p prometheus.Collector) { p.Collect(ch) })
}

// Loop is a part that is only a loop.
type Loop func(context.Context)

// Lead implements [Runner].
func (l Loop) Lead(ctx context.Context) { l(ctx) }
