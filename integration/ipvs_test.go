package integration

import (
	"fmt"
	"maps"
	"net/netip"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/shoalnet/shoal/internal/kernel/nl"
	"github.com/shoalnet/shoal/internal/lab"
)

// TestIPVSUnderLoad: with IPVS, scaling, an update and a drain lose no request, and a node's death loses
// them only for a moment. The IPVS of node1 balances a task's requests to the virtual IP, and that of node2
// balances the requests from outside to the published port.
func TestIPVSUnderLoad(t *testing.T) {
	if !inVM {
		t.Skip("needs the guest's kernel: runs in the guest")
	}
	// With the whole fast path, sockets would balance.
	s := own(t, "ipvs", lab.Options{Nodes: 3, Managers: 1, AgentArgs: []string{"--fast-path=network"}})
	s.ok("node1", "shoal net create app")
	// Only one port: in the guest, whoami opens its ports further apart than the 100 ms of docs/guides/services.md.
	s.ok("node1", "shoal svc create --name web --replicas 2 --network app -p 8080:80 --update-monitor 1s -- "+
		"%s/whoami -udp= -tcp=", bin)
	s.ok("node1", "shoal run -d --name c --node node1 --network app -- sleep 10000")
	client, err := nl.List("shoal-" + s.Name + "-node1-task-c-")
	if err != nil || len(client) != 1 {
		t.Fatalf("namespaces of task c: %v %v", client, err)
	}
	outside := "shoal-" + s.Name + "-underlay"
	routes := []ipvsRoute{
		{"virtual IP", client[0], "http://" + s.vip("web") + "/", s.ovns("node1", "app")},
		{"published port", outside, "http://" + s.addrOf("node2") + ":8080/", s.ovns("node2", "app")},
	}

	for _, c := range []struct {
		name     string
		change   func(*timeline)
		replicas int
	}{
		{"scale", func(s *timeline) {
			s.run("shoal svc scale web=4")
			s.run("shoal svc scale web=2")
		}, 2},
		{"update", func(s *timeline) { s.run("shoal svc update --env-add V=2 web") }, 2},
		{"drain", func(s *timeline) {
			s.run("shoal svc scale web=3") // one on each node
			s.replicasOn("node2")
			s.drain("node2", "web")
		}, 3},
	} {
		t.Run(c.name, func(t *testing.T) {
			s := &timeline{site: site{t, s.Lab}}
			var kept []func() string
			for _, r := range routes {
				kept = append(kept, s.startLoad(r, "-keepalive"))
			}
			outputs := s.throughIPVS(routes, func() {
				c.change(s)
				s.awaitRealServers(routes, c.replicas)
			})
			for i, r := range routes {
				s.lostNothing(r.name, outputs[i], ipvsRequests)
				s.lostNothing(r.name+", on kept connections", kept[i](), 1)
			}
		})
	}

	t.Run("death", func(t *testing.T) {
		// With probeFactor, a dead node gets new connections for about 2 s, and is declared dead after 15 s
		// (docs/reference/failures.md). The rest of the bound is for emulation.
		const bound = (2 + 10) * time.Second
		s := site{t, s.Lab}
		dead := s.replicasOn("node3")
		var died time.Time
		outputs := s.throughIPVS(routes, func() {
			if err := s.Kill(t.Context(), "node3"); err != nil {
				t.Fatal(err)
			}
			died = time.Now()
			s.eventually(bound, func() error {
				for _, r := range routes {
					for addr, weight := range s.realServers(r) {
						if weight > 0 && slices.Contains(dead, addr) {
							return fmt.Errorf("%s: the dead replica %s still gets new connections", r.name, addr)
						}
					}
				}
				return nil
			})
			t.Logf("the dead node gets no new connections after %s", time.Since(died).Round(time.Millisecond))
			s.eventually(slow(10*time.Second), func() error { // cheaper than asking the managers all the time
				if _, ok := s.realServers(routes[0])[dead[0]]; ok {
					return fmt.Errorf("the dead replica %s is still a real server", dead[0])
				}
				return nil
			})
			s.awaitNoReplicaOn("node3", "web")
			s.awaitRealServers(routes, 3)
		})
		for i, r := range routes {
			l := s.parseLoad(outputs[i])
			t.Logf("%s: %d of %d requests failed", r.name, l.Failed, l.Requests)
			last := l.Started.Add(time.Duration(l.LastFailure * float64(time.Second))).Sub(died)
			if l.Failed > 0 && last > bound {
				t.Errorf("%s: a request failed that began %s after the node's death: %s", r.name, last, outputs[i])
			}
		}
	})
}

// ipvsRoute is a way to the service web.
type ipvsRoute struct {
	name     string
	client   string // the namespace that sends the requests
	url      string
	balancer string // the namespace whose IPVS balances them
}

// ipvsRequests is how many connections each route makes before a change, and again after it.
const ipvsRequests = 5

// guestRate is the requests a second of one load. More can pile up in an emulated machine, and starve its agents.
const guestRate = "4"

// startLoad sends requests until stop is called, which returns the output of load.
func (s site) startLoad(r ipvsRoute, flags ...string) (stop func() string) {
	s.Helper()
	var out strings.Builder
	cmd := exec.CommandContext(s.Context(), filepath.Join(bin, "load"), slices.Concat(
		[]string{"-for", "20m", "-rate", guestRate, "-timeout", slow(2 * time.Second).String()}, flags, []string{r.url})...)
	cmd.Stdout, cmd.Stderr = &out, &out
	if err := nl.Do(r.client, cmd.Start); err != nil {
		s.Fatal(err)
	}
	s.Cleanup(func() { _ = cmd.Wait() }) // after a failure, the end of the context has killed it
	return func() string {
		s.Helper()
		_ = cmd.Process.Signal(syscall.SIGTERM) // Wait tells if it had ended
		if err := cmd.Wait(); err != nil {
			s.Fatalf("load of %s: %v: %s", r.name, err, &out)
		}
		return out.String()
	}
}

// throughIPVS makes a change under load, and returns the output of each route's load. Each request has its
// own connection, which IPVS must have counted.
func (s site) throughIPVS(routes []ipvsRoute, change func()) (outputs []string) {
	s.Helper()
	awaitRequests := func() {
		s.Helper()
		for _, r := range routes {
			want := s.ipvsConnections(r) + ipvsRequests
			s.eventually(slow(10*time.Second), func() error {
				if got := s.ipvsConnections(r); got < want {
					return fmt.Errorf("%s: IPVS has counted %d connections, want %d", r.name, got, want)
				}
				return nil
			})
		}
	}
	var before []int
	var stops []func() string
	for _, r := range routes {
		before, stops = append(before, s.ipvsConnections(r)), append(stops, s.startLoad(r))
	}
	awaitRequests()
	change()
	awaitRequests()
	for i, r := range routes {
		outputs = append(outputs, stops[i]())
		// A client's port can come twice, and then finds its earlier connection.
		if l, got := s.parseLoad(outputs[i]), s.ipvsConnections(r)-before[i]; got < l.OK*9/10 {
			s.Errorf("%s: IPVS has counted %d connections for %d requests", r.name, got, l.OK)
		}
	}
	return outputs
}

// ipvsConnections returns how many connections a route's IPVS has balanced. The totals that ipvsadm shows
// are up to two seconds old; those of each processor are current.
func (s site) ipvsConnections(r ipvsRoute) (sum int) {
	s.Helper()
	for _, f := range s.procNet(r.balancer, "ip_vs_stats_percpu") {
		if len(f) != 6 {
			continue
		}
		_, cpuErr := strconv.ParseUint(f[0], 16, 16)
		if n, err := strconv.ParseInt(f[1], 16, 32); cpuErr == nil && err == nil {
			sum += int(n)
		}
	}
	return sum
}

// realServers returns the weights of the real servers of a route's IPVS, by address.
func (s site) realServers(r ipvsRoute) map[string]int {
	s.Helper()
	weights := map[string]int{}
	for _, f := range s.procNet(r.balancer, "ip_vs") {
		var a [4]byte
		var weight int
		// -> 0A000105:0000 Masq 1 0 0
		_, err := fmt.Sscanf(strings.Join(f, " "), "-> %2X%2X%2X%2X:0000 Masq %d", &a[0], &a[1], &a[2], &a[3], &weight)
		if err == nil {
			weights[netip.AddrFrom4(a).String()] = weight
		}
	}
	return weights
}

// awaitRealServers waits until web has so many replicas, and these are the real servers of each route.
func (s site) awaitRealServers(routes []ipvsRoute, replicas int) {
	s.Helper()
	s.eventually(slow(30*time.Second), func() error {
		want := map[string]int{}
		for _, x := range s.running("web") {
			want[x.Attachments[0].Addrs[0]] = 1
		}
		if len(want) != replicas {
			return fmt.Errorf("replicas of web: %v, want %d", want, replicas)
		}
		for _, r := range routes {
			if got := s.realServers(r); !maps.Equal(got, want) {
				return fmt.Errorf("%s: real servers and their weights: %v, want %v", r.name, got, want)
			}
		}
		return nil
	})
}

// replicasOn returns the addresses of web's replicas on a node, which must have one.
func (s site) replicasOn(node string) (addrs []string) {
	s.Helper()
	for _, x := range s.running("web") {
		if x.NodeName == node {
			addrs = append(addrs, x.Attachments[0].Addrs[0])
		}
	}
	if len(addrs) == 0 {
		s.Fatalf("%s has no replica of web", node)
	}
	return addrs
}
