package integration

import (
	"fmt"
	"maps"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/shoalnet/shoal/internal/lab"
)

// Both programs know their peers only by address. etcd's members wait until members.e has all three, which are healthy
// only together.
const (
	redisMember = `exec /usr/bin/redis-server --dir /data --cluster-enabled yes --cluster-node-timeout 3000 ` +
		`--appendonly yes --appendfsync always --protected-mode no`
	etcdMember = `at() { /usr/bin/getent ahostsv4 members.e.$1 | busybox head -1 | busybox cut -d" " -f1; }; peers=; ` +
		`for n in 1 2 3; do until a=$(at $n); [ -n "$a" ]; do busybox sleep 0.2; done; peers=$peers,e$n=http://$a:2380; done; ` +
		`me=$(at $SLOT); exec /usr/bin/etcd --name e$SLOT --data-dir /data/etcd --initial-cluster ${peers#,} ` +
		`--listen-peer-urls http://$me:2380 --initial-advertise-peer-urls http://$me:2380 ` +
		`--listen-client-urls http://0.0.0.0:2379 --advertise-client-urls http://$me:2379`
)

// slotAddrs returns the addresses of a service's running replicas, by slot.
func (s site) slotAddrs(service string) map[int]string {
	s.Helper()
	out := map[int]string{}
	for _, t := range s.running(service) {
		out[t.Slot] = t.Attachments[0].Addrs[0]
	}
	return out
}

// TestClustersFormAgain takes Debian's Redis in cluster mode and etcd through a power failure of all nodes, a drain and
// an update. Their services have stable addresses by default.
func TestClustersFormAgain(t *testing.T) {
	long(t)
	busybox := needContainers(t, "etcd", "etcdctl", "redis-server", "redis-cli")
	s := own(t, "clusters", lab.Options{Nodes: 3, Managers: 1, Containers: true})
	s.ok("node1", "shoal image load --all-nodes -i %s", boxWith(t, busybox, nil).archive(t, "box:1"))
	s.ok("node1", "shoal net create app")
	create := "shoal svc create --replicas 3 --network app --update-monitor 1s --env SLOT={{.Task.Slot}}"
	for _, dir := range []string{"/usr", "/lib", "/lib64"} {
		if _, err := os.Stat(dir); err == nil {
			create += fmt.Sprintf(" --mount type=bind,source=%s,target=%[1]s,readonly", dir)
		}
	}
	s.ok("node1", "%s --name r --mount source=r{{.Task.Slot}},target=/data box:1 '%s'", create, redisMember)
	s.ok("node1", "%s --name e --mount source=e{{.Task.Slot}},target=/data --health-cmd '/usr/bin/etcdctl endpoint health' "+
		"--health-interval 1s --health-retries 60 --health-start-period 2m box:1 '%s'", create, etcdMember)
	want := map[string]map[int]string{"r": s.slotAddrs("r"), "e": s.slotAddrs("e")}
	s.ok("node1", "shoal exec r.1 /usr/bin/redis-cli --cluster create %s:6379 %s:6379 %s:6379 --cluster-yes",
		want["r"][1], want["r"][2], want["r"][3])

	says := func(text, line string, args ...any) {
		t.Helper()
		s.eventually(slow(2*time.Minute), func() error {
			if r := s.on("node1", words(fmt.Sprintf(line, args...))...); !strings.Contains(r.out, text) {
				return fmt.Errorf("%s doesn't say %q:\n%s%s", fmt.Sprintf(line, args...), text, r.out, r.err)
			}
			return nil
		})
	}
	keys := []string{"a", "b", "c"} // each is on another member of Redis
	formed := func(after string) {
		t.Helper()
		for slot := 1; slot <= 3; slot++ {
			says("cluster_state:ok", "shoal exec r.%d /usr/bin/redis-cli cluster info", slot)
			for _, key := range keys {
				says("kept", "shoal exec r.%d /usr/bin/redis-cli -c get %s", slot, key)
			}
			says("kept", "shoal exec e.%d /usr/bin/etcdctl get a", slot)
		}
		for service, addrs := range want {
			s.eventually(slow(time.Minute), func() error {
				if got := s.slotAddrs(service); !maps.Equal(got, addrs) {
					return fmt.Errorf("after %s, %s has %v, want %v", after, service, got, addrs)
				}
				return nil
			})
		}
		t.Logf("both have formed after %s", after)
	}
	for _, key := range keys {
		says("OK", "shoal exec r.1 /usr/bin/redis-cli -c set %s kept", key)
	}
	says("OK", "shoal exec e.1 /usr/bin/etcdctl put a kept")
	formed("the start")

	// The workers stay off until their tasks are lost, so that new tasks take their places.
	for _, n := range s.Nodes() {
		s.must(s.Kill(t.Context(), n.Name))
	}
	s.startAgent("node1")
	for _, service := range []string{"r", "e"} {
		for _, node := range []string{"node2", "node3"} {
			says(node+", which is down", "shoal svc ps --no-trunc %s", service)
		}
	}
	s.startAgent("node2")
	s.startAgent("node3")
	formed("a power failure")

	s.ok("node1", "shoal node update --availability drain node3")
	formed("a drain")
	s.ok("node1", "shoal svc update --env-add VERSION=2 r")
	s.ok("node1", "shoal svc update --env-add VERSION=2 e")
	formed("an update")
}
