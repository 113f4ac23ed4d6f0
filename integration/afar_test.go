package integration

import (
	"fmt"
	"net"
	"net/netip"
	"slices"
	"strings"
	"time"

	"github.com/shoalnet/shoal/internal/kernel/nl"
	"github.com/shoalnet/shoal/internal/testkit/packets"
)

// fromAfar checks that clients elsewhere reach every replica of a whoami service: a task on a node that the first
// replica isn't on, and a client outside of the cluster at each of the published ports of that node.
// The requests have all sizes, and the task sends them by TCP and by UDP.
func (s site) fromAfar(service, network string, ports ...string) {
	s.Helper()
	s.fromAfarAt(s.fair, service, network, 9000, ports...)
}

// fromAfarAt is fromAfar with another check of the answers, or for a whoami with another UDP port.
func (s site) fromAfarAt(check func(string, load, int), service, network string, udpPort int, ports ...string) {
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
	out := s.ok("node1", "shoal run --rm --node %s --network %s -- sh -ec '%[3]s http://%[4]s/; %[3]s udp://%[4]s:%[5]d'",
		far, network, fmt.Sprintf("%s/load -sizes -n %d -timeout %s", bin, 10*len(replicas), slow(5*time.Second)), service, udpPort)
	byTCP, byUDP, _ := strings.Cut(out, "\n")
	check(service+" from a task on "+far, s.parseLoad(byTCP), len(replicas))
	check(service+" by UDP from a task on "+far, s.parseLoad(byUDP), len(replicas))
	for _, port := range ports {
		l := s.outsideLoad("-n", "30", "http://"+s.addrOf(far)+":"+port+"/")
		check(service+" at port "+port+" of "+far, l, len(replicas))
	}
}

// askByUDP sends a datagram of each size from a namespace to whoami. Each has so long for its answer.
func (s site) askByUDP(netns string, to netip.AddrPort, wait time.Duration) error {
	return packets.AskAll(func() (net.Conn, error) { return nl.Dial(s.Context(), netns, "udp", to) }, wait)
}
