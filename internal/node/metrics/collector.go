package metrics

import "github.com/prometheus/client_golang/prometheus"

// Collector sends the current values of some metrics. As a prometheus.Collector it is "unchecked": it describes
// nothing beforehand, because a node in no cluster has few metrics.
type Collector func(Sink)

// Describe implements prometheus.Collector.
func (Collector) Describe(chan<- *prometheus.Desc) {}

// Collect implements prometheus.Collector.
func (c Collector) Collect(ch chan<- prometheus.Metric) { c(ch) }

// From returns a Collector for a function that sends Prometheus' own values.
func From(collect func(chan<- prometheus.Metric)) Collector {
	return func(out Sink) { collect(out) }
}

// Desc describes a metric. Its name gets the prefix shoal_.
func Desc(name, help string, labels ...string) *prometheus.Desc {
	return prometheus.NewDesc("shoal_"+name, help, labels, nil)
}

// Sink takes the values of one scrape.
type Sink chan<- prometheus.Metric

// Gauge sends a value that may go up and down.
func (s Sink) Gauge(d *prometheus.Desc, v float64, labels ...string) {
	s <- prometheus.MustNewConstMetric(d, prometheus.GaugeValue, v, labels...)
}

// Counter sends a value that only grows.
func (s Sink) Counter(d *prometheus.Desc, v float64, labels ...string) {
	s <- prometheus.MustNewConstMetric(d, prometheus.CounterValue, v, labels...)
}

// Bool returns 1 for true, and 0 for false.
func Bool(b bool) float64 {
	if b {
		return 1
	}
	return 0
}
