package onnode

import (
	"fmt"
	"slices"
	"testing"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/shoalnet/shoal/internal/node/metrics"
	"github.com/shoalnet/shoal/internal/testkit/bubbletest"
)

func TestMetrics(t *testing.T) {
	bubbletest.Run(t, func(t *testing.T) {
		n := new(node).start(t)
		n.dropFor(31, 1)
		registry := prometheus.NewRegistry()
		registry.MustRegister(metrics.From(func(out chan<- prometheus.Metric) { n.Collect(out) }))
		families, err := registry.Gather()
		if err != nil {
			t.Fatal(err)
		}
		var got []string
		for _, family := range families {
			for _, m := range family.GetMetric() {
				name := family.GetName()
				for _, label := range m.GetLabel() {
					name += " " + label.GetName() + "=" + label.GetValue()
				}
				got = append(got, fmt.Sprint(name, " ", m.GetGauge().GetValue()+m.GetCounter().GetValue()))
			}
		}
		want := []string{
			"shoal_connections_failed_total end=dropped 31",
			"shoal_failing_ways client=node 0",
			"shoal_failing_ways client=outside 1",
			"shoal_failing_ways client=proxy 0",
			"shoal_failing_ways client=task 0",
			"shoal_sees_packets 1",
		}
		if !slices.Equal(got, want) {
			t.Errorf("got %q, want %q", got, want)
		}
	})
}
