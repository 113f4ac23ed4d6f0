package control

import (
	"context"
	"errors"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/shoalnet/shoal/api"
	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/control/state"
	"github.com/shoalnet/shoal/internal/base/sleep"
	canaryleader "github.com/shoalnet/shoal/internal/feature/canary/onleader"
	"github.com/shoalnet/shoal/spec"
)

// judgeEvery is how often the leader looks at the canaries.
const judgeEvery = time.Second

// judgeCanaries stores the progress of the canaries, and ends those that are to be decided automatically.
func (m *Manager) judgeCanaries(ctx context.Context) {
	var watcher canaryleader.Watcher
	m.canaryCounts.Reset()
	for last := time.Now(); sleep.For(ctx, judgeEvery); {
		// Time in which this leader was stalled is no time in which it has watched.
		passed, counts := min(time.Since(last), 3*judgeEvery).Round(time.Millisecond), m.canaryCounts.Take()
		last, watcher.Waiting = time.Now(), m.canaryCounts.Waiting()
		var commands []state.JudgeCanary
		var active bool
		if m.fsm.read(func(s *state.State) { commands, active = watcher.Step(s, passed, counts) }); !active {
			m.canaryCounts.Reset()
		}
		for _, c := range commands {
			c.Now = time.Now().UnixMilli()
			_, err := m.Propose(ctx, state.Command{JudgeCanary: &c})
			if err != nil && ctx.Err() == nil && !errors.Is(err, state.ErrConflict) {
				m.log.Warn("can't store the progress of a canary; retrying", "service", c.Service, "error", err)
			}
		}
	}
}

// countsCanaries takes a node's totals of the tasks whose services have a canary.
func (m *Manager) countsCanaries(node string, reported map[string]*shoalv1.CanaryCounts) {
	if len(reported) == 0 {
		return
	}
	totals, waiting := map[string]spec.CanaryCounts{}, map[string]uint64{}
	m.fsm.read(func(s *state.State) {
		for id, counts := range reported {
			t, ok := s.TaskByID(id)
			if ok && counts.GetWaiting() > 0 {
				waiting[id] = counts.GetWaiting()
			}
			switch {
			case ok && t.Node == node:
				totals[id] = api.ToCanaryCounts(counts)
			case ok: // only a task's own node sees its connections
				totals[id] = spec.CanaryCounts{Requests: counts.GetRequests(), Errors: counts.GetErrors()}
			}
		}
	})
	m.canaryCounts.Add(node, totals)
	m.canaryCounts.SetWaiting(node, waiting)
}

// The metrics of active canaries.
var (
	descCanaryPercent  = clusterDesc("canary_percent", "Share of a service's traffic that its canary has.", "service")
	descCanaryReplicas = clusterDesc("canary_replicas_running", "Replicas of a service's canary that run.", "service")
	descCanaryAttempts = clusterDesc("canary_attempts", "Requests and connections of each version during a canary.",
		"service", "version", "kind")
	descCanaryErrors = clusterDesc("canary_errors",
		"Failed requests, connections and replicas of each version during a canary.", "service", "version", "kind")
)

// canaryMetrics returns the metrics of the active canaries.
func canaryMetrics(st *state.State) (out []prometheus.Metric) {
	all := st.Canaries()
	for _, v := range all[:min(len(all), MaxServiceSeries)] {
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
