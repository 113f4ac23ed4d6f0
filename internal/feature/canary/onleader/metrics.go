package onleader

import (
	"github.com/prometheus/client_golang/prometheus"

	"github.com/shoalnet/shoal/internal/leader"
	"github.com/shoalnet/shoal/internal/state"
	"github.com/shoalnet/shoal/spec"
)

// The metrics of active canaries.
var (
	descCanaryPercent  = leader.Desc("canary_percent", "Share of a service's traffic that its canary has.", "service")
	descCanaryReplicas = leader.Desc("canary_replicas_running", "Replicas of a service's canary that run.", "service")
	descCanaryAttempts = leader.Desc("canary_attempts", "Requests and connections of each version during a canary.",
		"service", "version", "kind")
	descCanaryErrors = leader.Desc("canary_errors",
		"Failed requests, connections and replicas of each version during a canary.", "service", "version", "kind")
)

// canaryMetrics returns the metrics of the active canaries.
func canaryMetrics(st *state.State) (out []prometheus.Metric) {
	all := st.Canaries()
	for _, v := range all[:min(len(all), leader.MaxServiceSeries)] {
		gauge := func(d *prometheus.Desc, value uint64, labels ...string) {
			out = append(out, prometheus.MustNewConstMetric(d, prometheus.GaugeValue, float64(value),
				append([]string{v.Spec.Name}, labels...)...))
		}
		gauge(descCanaryPercent, uint64(v.Canary.Percent))
		gauge(descCanaryReplicas, uint64(st.CanaryReplicas(v.ID).Running))
		for version, c := range map[string]spec.CanaryCounts{"old": v.Canary.Progress.Old, "new": v.Canary.Progress.New} {
			gauge(descCanaryAttempts, c.Requests, version, "request")
			gauge(descCanaryAttempts, c.Connections+c.Refused, version, "connection")
			gauge(descCanaryErrors, c.Errors, version, "request")
			gauge(descCanaryErrors, c.Refused, version, "connection")
			gauge(descCanaryErrors, c.Failures, version, "replica")
		}
	}
	return out
}

// Describe implements prometheus.Collector.
func (*Canaries) Describe(ch chan<- *prometheus.Desc) {
	for _, d := range []*prometheus.Desc{descCanaryPercent, descCanaryReplicas, descCanaryAttempts, descCanaryErrors} {
		ch <- d
	}
}

// Collect implements prometheus.Collector.
func (s *Canaries) Collect(ch chan<- prometheus.Metric) {
	var all []prometheus.Metric
	s.h.Read(func(st *state.State) { all = canaryMetrics(st) })
	for _, metric := range all {
		ch <- metric
	}
}
