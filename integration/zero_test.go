package integration

import (
	"strings"
	"testing"
)

// testNoRequestIsLost: whatever an operator does to a service, its nodes and their
// managers in good order, and a leader that dies, costs none of the requests that come
// meanwhile: by virtual IP and by published port, on connections of their own and on
// ones that are kept.
func testNoRequestIsLost(t *testing.T, s site) {
	s.ok("node1", "shoal net create app")
	s.whoami("web", 3, "--network app -p 8080:80 --constraint node.role==manager --update-monitor 1s --rollback-monitor 1s --env V=1")
	loads := map[string]string{
		"name":      "--network app -- %s/load http://web/",
		"vip":       "--network app -- %s/load http://" + s.vip("web"),
		"vipkept":   "--network app -- %s/load -keepalive http://" + s.vip("web"),
		"port":      "--network host -- %s/load http://172.30.0.1:8080/",
		"portkept":  "--network host -- %s/load -keepalive http://172.30.0.1:8080/",
		"otherport": "--network host -- %s/load http://172.30.0.4:8080/", // of a node without a replica
	}
	for name, args := range loads {
		args = strings.Replace(args, "/load", "/load -for 20m -timeout 2s -rate 25", 1)
		s.ok("node1", "shoal run -d --name %s --node node4 "+args, name, bin)
	}
	st := &timeline{site: s}
	st.run("shoal svc scale web=6")
	st.run("shoal svc scale web=2")
	st.run("shoal svc scale web=3")
	st.run("shoal svc update --env-add V=2 web")
	st.run("shoal svc update --update-order stop-first --env-add V=3 web")
	st.run("shoal svc rollback web")
	st.run("shoal svc update --update-order start-first --update-parallelism 0 --force web")
	st.drain("node2", "web")
	st.run("shoal node update --availability active node2")
	st.run("shoal svc rebalance web")
	s.awaitRunning("web", 3)

	leader := s.leader()
	st.note("the agent of leader " + leader + " dies")
	if err := s.KillAgent(leader); err != nil {
		t.Fatal(err)
	}
	other := "node2"
	if leader == other {
		other = "node3"
	}
	s.ok(other, "shoal svc scale -d web=4")
	if err := s.Start(t.Context(), leader); err != nil {
		t.Fatal(err)
	}
	st.note("and is back")
	s.awaitRunning("web", 4)
	for _, node := range []string{"node1", "node2", "node3", "node4"} {
		st.note("the agent of " + node + " starts anew")
		s.restart(node)
	}
	st.note("all agents are back")

	for name := range loads {
		s.ok("node1", "shoal stop %s", name)
		st.lostNothing(name, s.ok("node1", "shoal logs %s", name), 100)
	}
}
