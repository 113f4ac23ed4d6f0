package agent

import "github.com/shoalnet/shoal/internal/node/metrics"

var (
	descNodeInfo = metrics.Desc("node_info", "Always 1; the labels say which node this is.", "cluster", "id", "node", "role", "data_path")
	descMember   = metrics.Desc("node_in_cluster", "1: the node is in a cluster, and its agent has started.")
)

// collect sends the node's metrics for one scrape.
func (a *Agent) collect(out metrics.Sink) {
	m := a.current()
	out.Gauge(descMember, metrics.Bool(m != nil))
	if m == nil {
		return
	}
	id := m.self.Get()
	out.Gauge(descNodeInfo, 1, id.Cluster.ID, id.NodeID, id.Name, id.Role, a.cfg.VIP.Name())
	for _, collect := range m.parts.Collectors() {
		collect(out)
	}
}
