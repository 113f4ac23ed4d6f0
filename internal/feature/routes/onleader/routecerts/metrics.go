package routecerts

import (
	"cmp"
	"slices"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/shoalnet/shoal/internal/state"
	"github.com/shoalnet/shoal/spec"
)

// maxHostSeries is how many hosts have a series: those whose certificates expire first.
const maxHostSeries = 1000

var (
	descStates = prometheus.NewDesc("shoal_cluster_certificates",
		"Hosts of routes with HTTPS, by the state of their certificate. Only the leader exports this metric.",
		[]string{"state"}, nil)
	descExpiry = prometheus.NewDesc("shoal_cluster_certificate_expiry_timestamp_seconds",
		"When the certificate of a host expires. Only the leader exports this metric.", []string{"host"}, nil)
	descOrders = prometheus.NewDesc("shoal_cluster_certificate_orders_total",
		"Orders that this manager has made at an ACME directory, by result. Only the leader exports this metric.",
		[]string{"result"}, nil)
)

// DescribeMetrics sends the descriptions of the metrics of Collect.
func DescribeMetrics(ch chan<- *prometheus.Desc) {
	ch <- descStates
	ch <- descExpiry
	ch <- descOrders
}

// Collect sends the leader's metrics of certificates.
func (k *Keeper) Collect(ch chan<- prometheus.Metric) {
	var hosts []string
	k.cfg.Read(func(st *state.State) { hosts, _ = st.HostsSince(0) })
	infos := k.Describe(hosts)
	states := map[string]int{
		spec.CertificatePending: 0, spec.CertificateValid: 0, spec.CertificateExpiring: 0,
		spec.CertificateExpired: 0, spec.CertificateFailed: 0, spec.CertificateIncomplete: 0,
	}
	for _, info := range infos {
		states[info.State]++
	}
	for name, n := range states {
		ch <- prometheus.MustNewConstMetric(descStates, prometheus.GaugeValue, float64(n), name)
	}
	hosts = slices.DeleteFunc(hosts, func(host string) bool { return infos[host].GetSerial() == "" })
	slices.SortStableFunc(hosts, func(a, b string) int { return cmp.Compare(infos[a].NotAfterMs, infos[b].NotAfterMs) })
	for _, host := range hosts[:min(len(hosts), maxHostSeries)] {
		ch <- prometheus.MustNewConstMetric(descExpiry, prometheus.GaugeValue, float64(infos[host].NotAfterMs/1000), host)
	}
	ch <- prometheus.MustNewConstMetric(descOrders, prometheus.CounterValue, float64(k.succeeded.Load()), "ok")
	ch <- prometheus.MustNewConstMetric(descOrders, prometheus.CounterValue, float64(k.failures.Load()), "error")
}
