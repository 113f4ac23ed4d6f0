package integration

import (
	"fmt"
	"testing"
)

// TestAPortOfAnInternalNetwork: the port opens nothing else, and no request is lost while it moves there.
func TestAPortOfAnInternalNetwork(t *testing.T) {
	s := shared(t)
	s.ok("node1", "shoal net create --internal plain")
	s.ok("node1", "shoal net create --internal --opt encrypted secret")
	s.beyond(bin+"/whoami", "-http", ":8098", "-tcp", "", "-udp", "")
	s.whoami("db", 1, "--network plain --network default -p 8080:80 --constraint node.name==node2")
	reachesOutside := func(want bool) {
		t.Helper()
		for _, to := range []string{"172.30.0.254:8098", s.addrOf("node1") + ":8080"} {
			if r := s.on("node1", words("shoal exec db.1 curl -sm 5 http://"+to+"/")...); (r.code == 0) != want {
				t.Errorf("db to %s: %+v", to, r)
			}
		}
	}
	reachesOutside(true)
	var stops []func() string
	for _, n := range nodes {
		stops = append(stops, s.startLoad(ipvsRoute{name: n, client: s.outsideNetns(), url: "http://" + s.addrOf(n) + ":8080/"}, "-rate", "60"))
	}
	st := &timeline{site: s}
	for _, change := range []string{"--network-rm default", "--network-rm plain --network-add secret"} {
		st.run(fmt.Sprintf("shoal svc update %s db", change))
		reachesOutside(false)
		s.sees(s.outsideNetns(), s.addrOf("node3")+":8080", "172.30.0.254")
	}
	for i, stop := range stops {
		st.lostNothing(nodes[i], stop(), 10)
	}
	s.matches("node1", "reaches db.1", "shoal trace 172.30.0.254 node3:8080")
	s.fair("requests of all sizes", s.outsideLoad("-n", "50", "http://"+s.addrOf("node1")+":8080/"), 1)

	s.ok("node1", "shoal run -d --name one --node node2 --network plain -p 8081:80 -- %s/whoami", bin)
	s.sees(s.outsideNetns(), s.addrOf("node2")+":8081", "172.30.0.254")
	s.ok("node2", "shoal doctor")
}
