package integration

import (
	"slices"
	"time"
)

// fromAfar checks that clients elsewhere reach every replica of a whoami service: a task on a node that the first
// replica isn't on, and a client outside of the cluster at each of the published ports of that node.
func (s site) fromAfar(service, network string, ports ...string) {
	s.Helper()
	replicas := s.running(service)
	if len(replicas) == 0 {
		s.Fatalf("%s has no replica", service)
	}
	all := s.Nodes()
	far := all[0].Name
	if far == replicas[0].NodeName {
		far = all[1].Name
	}
	for _, n := range all {
		if !slices.ContainsFunc(replicas, func(t task) bool { return t.NodeName == n.Name }) {
			far = n.Name
		}
	}
	out := s.ok("node1", "shoal run --rm --node %s --network %s -- %s/load -n %d -timeout %s http://%s/",
		far, network, bin, 10*len(replicas), slow(5*time.Second), service)
	s.fair(service+" from a task on "+far, s.parseLoad(out), len(replicas))
	for _, port := range ports {
		l := s.outsideLoad("-n", "30", "http://"+s.addrOf(far)+":"+port+"/")
		s.fair(service+" at port "+port+" of "+far, l, len(replicas))
	}
}
