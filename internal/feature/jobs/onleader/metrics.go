package onleader

import (
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/shoalnet/shoal/internal/leader"
	"github.com/shoalnet/shoal/internal/state"
	"github.com/shoalnet/shoal/spec"
)

var (
	descFailed  = leader.Desc("job_failed", "1: the last run of a job has failed, and isn't retried.", "service")
	descOverrun = leader.Desc("job_overrun_seconds", "How long a job's run has lasted beyond the next time of its schedule.", "service")
	descNext    = leader.Desc("job_next_run_timestamp_seconds", "When a job with a schedule runs next.", "service")
	descSuccess = leader.Desc("job_last_success_timestamp_seconds", "When a job with a schedule last succeeded.", "service")
)

// Describe implements prometheus.Collector.
func (Timer) Describe(ch chan<- *prometheus.Desc) {
	for _, d := range []*prometheus.Desc{descFailed, descOverrun, descNext, descSuccess} {
		ch <- d
	}
}

// Collect implements prometheus.Collector.
func (t Timer) Collect(ch chan<- prometheus.Metric) {
	var all []spec.Service
	failed := map[string]float64{}
	t.h.Read(func(st *state.State) {
		for _, v := range st.Services() {
			if !v.Spec.Job() || len(all) == leader.MaxServiceSeries {
				continue
			}
			all = append(all, v)
			if state.JobFailed(st, v.ID) {
				failed[v.ID] = 1
			}
		}
	})
	now := time.Now()
	for i := range all {
		v := &all[i]
		gauge := func(d *prometheus.Desc, value float64) {
			ch <- prometheus.MustNewConstMetric(d, prometheus.GaugeValue, value, v.Spec.Name)
		}
		gauge(descFailed, failed[v.ID])
		if v.Runs == nil {
			continue
		}
		o, overrun := OutlookOf(v, now), 0.0
		if o.Overrun != 0 {
			overrun = now.Sub(time.UnixMilli(o.Overrun)).Seconds()
		}
		gauge(descOverrun, overrun)
		for d, at := range map[*prometheus.Desc]int64{descNext: o.Next, descSuccess: v.Runs.Succeeded} {
			if at != 0 {
				gauge(d, float64(at)/1000)
			}
		}
	}
}
