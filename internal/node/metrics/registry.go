// Package metrics serves an agent's metrics to Prometheus. A part of the agent supplies a [Collector] for its own
// state, and agent/metrics.go lists them all.
package metrics

import (
	"fmt"
	"log/slog"
	"net/http"
	goruntime "runtime"
	"strings"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/collectors"
	"github.com/prometheus/client_golang/prometheus/promhttp"

	"github.com/shoalnet/shoal/internal/plane/reconcile"
)

// Bounds of what one scrape costs.
const (
	metricsAtOnce  = 3                // scrapes; another is answered with 503
	metricsTimeout = 10 * time.Second // Prometheus' own scrape_timeout
)

// Registry is what an agent tells Prometheus. It counts the reconcilers' passes, and asks for the rest at each
// scrape.
type Registry struct {
	log      *slog.Logger
	reg      *prometheus.Registry
	passes   *prometheus.CounterVec
	failures *prometheus.CounterVec
	ops      *prometheus.CounterVec
	seconds  *prometheus.HistogramVec
	lastPass *prometheus.GaugeVec
}

// New returns the Registry of an agent. Each scrape calls node.
func New(version string, node Collector, log *slog.Logger) *Registry {
	loop := []string{"reconciler"}
	m := &Registry{
		log:      log,
		reg:      prometheus.NewRegistry(),
		passes:   prometheus.NewCounterVec(prometheus.CounterOpts{Name: "shoal_reconcile_passes_total", Help: "Times that the kernel was compared with what is wanted."}, loop),
		failures: prometheus.NewCounterVec(prometheus.CounterOpts{Name: "shoal_reconcile_failures_total", Help: "Of these passes, those in which something failed."}, loop),
		ops:      prometheus.NewCounterVec(prometheus.CounterOpts{Name: "shoal_reconcile_operations_total", Help: "Changes made to the kernel."}, loop),
		seconds: prometheus.NewHistogramVec(prometheus.HistogramOpts{Name: "shoal_reconcile_duration_seconds", Help: "Time that a pass took.",
			Buckets: []float64{.0005, .002, .01, .05, .2, 1, 5, 30}}, loop),
		lastPass: prometheus.NewGaugeVec(prometheus.GaugeOpts{Name: "shoal_reconcile_last_pass_timestamp_seconds", Help: "When the newest pass ended."}, loop),
	}
	for _, name := range []string{"overlay", "vip", "ingress"} {
		m.passes.WithLabelValues(name)
		m.failures.WithLabelValues(name)
		m.ops.WithLabelValues(name)
	}
	build := prometheus.NewGaugeFunc(prometheus.GaugeOpts{Name: "shoal_build_info", Help: "Always 1; the labels say what runs.",
		ConstLabels: prometheus.Labels{"version": version, "goversion": goruntime.Version()}}, func() float64 { return 1 })
	m.reg.MustRegister(collectors.NewGoCollector(), collectors.NewProcessCollector(collectors.ProcessCollectorOpts{}), build,
		m.passes, m.failures, m.ops, m.seconds, m.lastPass, node)
	return m
}

// Passed notes a pass of a reconciler.
func (m *Registry) Passed(name string, p reconcile.Pass) {
	if m == nil || p.Spared {
		return
	}
	m.passes.WithLabelValues(name).Inc()
	if p.Err != nil {
		m.failures.WithLabelValues(name).Inc()
	}
	m.ops.WithLabelValues(name).Add(float64(p.Ops))
	m.seconds.WithLabelValues(name).Observe(p.Elapsed.Seconds())
	m.lastPass.WithLabelValues(name).SetToCurrentTime()
}

// Handler serves what there is to tell. A part that can't be read is left out,
// counted (promhttp_metric_handler_errors_total) and logged.
func (m *Registry) Handler() http.Handler {
	return http.TimeoutHandler(m.scrapes(), metricsTimeout, fmt.Sprintf("Exceeded configured timeout of %v.\n", metricsTimeout))
}

// scrapes is Handler without its limit of time.
func (m *Registry) scrapes() http.Handler {
	h := promhttp.HandlerFor(m.reg, promhttp.HandlerOpts{Registry: m.reg, ErrorHandling: promhttp.ContinueOnError,
		ErrorLog: errorLog{m.log}, MaxRequestsInFlight: metricsAtOnce})
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) { h.ServeHTTP(lenient{w}, r) })
}

// lenient discards what a scraper no longer waits for. promhttp would count and log an error for each metric.
type lenient struct{ http.ResponseWriter }

func (l lenient) Write(b []byte) (int, error) {
	_, _ = l.ResponseWriter.Write(b)
	return len(b), nil
}

type errorLog struct{ log *slog.Logger }

func (l errorLog) Println(v ...any) {
	l.log.Warn("metrics", "error", strings.TrimSpace(fmt.Sprintln(v...)))
}
