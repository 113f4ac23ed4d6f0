package state

import "slices"

// Each network costs a node a namespace, a route to each of the network's tasks, and gossip with
// their nodes. If tasks were only spread, a node of a large cluster would have a network for each
// of its tasks, and talk to nearly all other nodes. So there, among the nodes that spread a
// service's replicas equally well, those come first that have its networks already.

// gatherSlack is how many more tasks such a node may run than another one, and still come first.
const gatherSlack = 10

// hosting returns, by node, whether it has a task on a network or gets one in this plan.
func (p *planner) hosting(w *network) []bool {
	has := p.hosts[w]
	if has == nil {
		has = make([]bool, len(p.nodes))
		for id := range w.hosts {
			has[p.idx[id]] = true
		}
		p.hosts[w] = has
	}
	return has
}

// gatherOn returns hosting for each network of a service, or nil if tasks are only spread.
func (p *planner) gatherOn(sv *servicePlan) (out [][]bool) {
	if p.hosts == nil || sv.v == nil {
		return nil
	}
	for _, a := range sv.v.Spec.Networks {
		if w := p.s.networks[a.Network]; w.spans() {
			out = append(out, p.hosting(w))
		}
	}
	return out
}

// load orders nodes by their number of tasks. A node that has the networks comes before an idle
// one only while it has a core for each task, and before any other while it has less than twice
// that one's tasks.
func (p *planner) load(networks [][]bool, i int) int {
	tasks := p.total[i]
	if len(networks) == 0 || slices.ContainsFunc(networks, func(has []bool) bool { return !has[i] }) {
		return tasks
	}
	cores := int(min(p.nodes[i].NanoCPUs/1e9, gatherSlack))
	return tasks - min(max(tasks/2, cores), gatherSlack)
}
