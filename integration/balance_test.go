package integration

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"
)

// TestBalance: what each option does for clients outside and in tasks; and while options change,
// no request is lost.
func TestBalance(t *testing.T) {
	s := shared(t)
	s.ok("node1", "shoal net create app")
	for _, n := range nodes {
		s.ok("node1", "shoal node update --label-add power=1 %s", n)
	}
	t.Cleanup(func() {
		for _, n := range nodes {
			s.ok("node1", "shoal node update --label-rm power %s", n)
		}
	})
	s.whoami("web", 3, "--network app -p 8080:80 --affinity client-ip=10m")
	s.clients("app")
	urls := []string{"http://web/"}
	for _, n := range nodes {
		urls = append(urls, "http://"+s.addrOf(n)+":8080/")
	}
	// one wants the requests to each URL to reach one replica, and returns these.
	one := func(what string) (out []string) {
		t.Helper()
		for i, url := range urls {
			l := s.ask(i == 0, "c1", "-n", "10", url)
			if l.Failed > 0 || len(l.Hosts) != 1 {
				t.Errorf("%s: %s: %+v", what, url, l)
			}
			out = append(out, keys(l.Hosts)...)
		}
		return out
	}
	had := one("affinity")

	loads := make(chan load, 2)
	for _, url := range urls[:2] {
		go func() {
			var l load
			defer func() { loads <- l }()
			l = s.ask(url == urls[0], "c1", "-rate", "40", "-for", "9s", url)
		}()
	}
	start := time.Now()
	s.ok("node1", "shoal svc scale web=4")
	if now := one("affinity, scaled up"); !slices.Equal(now, had) {
		t.Errorf("clients had %v, and have %v with another replica", had, now)
	}
	s.ok("node1", "shoal svc scale web=3")
	s.ok("node1", "shoal svc update --lb hash --affinity none web")
	if now := one("hash"); len(slices.Compact(now[1:])) != 1 {
		t.Errorf("a client is led to %v by three nodes", now[1:])
	}
	s.ok("node1", "shoal svc update --lb rr --prefer node web")
	near := one("prefer node")
	if slices.Sort(near[1:]); len(slices.Compact(near[1:])) != 3 {
		t.Errorf("three nodes lead to %v, want each to its own replica", near[1:])
	}
	s.ok("node1", "shoal svc update --prefer none --weight-label node.labels.power web")
	s.ok("node1", "shoal node update --label-add power=0 node2")
	s.eventually(slow(10*time.Second), func() error {
		if l := s.outsideLoad("-n", "12", urls[1]); len(l.Hosts) != 2 || l.Failed > 0 {
			return fmt.Errorf("with weight 0 on one of three nodes: %+v", l)
		}
		return nil
	})
	if out := s.ok("node1", "shoal svc inspect --pretty web"); !strings.Contains(out, "node.labels.power") {
		t.Errorf("inspect --pretty lacks the label of weights:\n%s", out)
	}
	s.fails("node1", "needs IPVS on every node", "shoal svc update --lb least-conn web")
	s.ok("node1", "shoal svc update --lb random --weight-label none web")
	s.ok("node1", "shoal svc update --lb rr web")
	t.Logf("changed the options for %v", time.Since(start))
	for range 2 {
		if l := <-loads; l.Failed > 0 || l.OK < 100 {
			t.Errorf("while the options changed: %d of %d requests failed: %v", l.Failed, l.Requests, l.Errors)
		}
	}
	s.fair("the defaults again", s.outsideLoad("-n", "30", urls[1]), 3)
}

// ask asks from a task, or from outside.
func (s site) ask(inside bool, task string, args ...string) load {
	s.Helper()
	if inside {
		return s.inTask(task, "%s", strings.Join(args, " "))
	}
	return s.outsideLoad(args...)
}
