package leader

import "github.com/prometheus/client_golang/prometheus"

// MaxServiceSeries is how many services have series of their own in a metric.
const MaxServiceSeries = 1000

// Desc describes a metric of the cluster. Only the leader exports it, so that a sum over all nodes counts nothing twice.
func Desc(name, help string, labels ...string) *prometheus.Desc {
	return prometheus.NewDesc("shoal_cluster_"+name, help+" Only the leader exports this metric.", labels, nil)
}
