package integration

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/shoalnet/shoal/internal/lab"
)

// member starts Debian's etcd. It takes two seconds to start, like a member with much data.
const member = `busybox sleep 2; me=$(busybox hostname); exec /usr/bin/etcd --name $me --data-dir /data/etcd ` +
	`--listen-peer-urls http://0.0.0.0:2380 --initial-advertise-peer-urls http://$me:2380 ` +
	`--listen-client-urls http://0.0.0.0:2379 --advertise-client-urls http://$me:2379 ` +
	`--initial-cluster q1=http://q1:2380,q2=http://q2:2380,q3=http://q3:2380`

// members is a lab with three members of etcd, to which a client writes all the time.
type members struct{ *databases }

// during runs a command while it counts the healthy members, and fails if fewer than two are left.
func (m members) during(line string, args ...any) result {
	m.Helper()
	done := make(chan result, 1)
	go func() { done <- m.on("node1", words(fmt.Sprintf(line, args...))...) }()
	for {
		if healthy := m.running("q"); len(healthy) < 2 {
			m.Errorf("%s: only %v are healthy: %+v", line, healthy, <-done)
			m.FailNow()
		}
		select {
		case r := <-done:
			return r
		case <-time.After(100 * time.Millisecond):
		}
	}
}

func (m members) succeeds(line string, args ...any) {
	m.Helper()
	if r := m.during(line, args...); r.code != 0 && !onlyContainersStay(r) {
		m.Fatalf("%s: exit status %d: %s", line, r.code, r.err)
	}
	m.writes("q")
}

// says waits until a command prints a text.
func (m members) says(text, line string) {
	m.Helper()
	m.eventually(90*time.Second, func() error {
		if r := m.during("%s", line); !strings.Contains(r.out, text) {
			return fmt.Errorf("%s doesn't say %q:\n%s%s", line, text, r.out, r.err)
		}
		return nil
	})
}

func (m members) nodeOf(slot int) string {
	m.Helper()
	all := m.running("q")
	return all[slices.IndexFunc(all, func(t task) bool { return t.Slot == slot })].NodeName
}

// TestMembersKeepTheirQuorum drains and updates a cluster of etcd, also while a member's node is off or lacks its disk.
func TestMembersKeepTheirQuorum(t *testing.T) {
	long(t)
	t.Parallel()
	busybox := needContainers(t, "etcd", "etcdctl")
	m := members{&databases{site: own(t, "members", lab.Options{Nodes: 4, Managers: 1, Containers: true}), dir: t.TempDir()}}
	m.ok("node1", "shoal image load --all-nodes -i %s", boxWith(t, busybox, nil).archive(t, "box:1"))
	m.ok("node1", "shoal net create app")
	m.ok("node1", "shoal node update --availability pause node1")
	var system []string
	for _, dir := range []string{"/usr", "/lib", "/lib64"} {
		if _, err := os.Stat(dir); err == nil {
			system = append(system, fmt.Sprintf("--mount type=bind,source=%s,target=%[1]s,readonly", dir))
		}
	}
	m.ok("node1", "shoal svc create --name q --replicas 3 --network app --hostname q{{.Task.Slot}} --update-monitor 1s %s "+
		"--mount source=q{{.Task.Slot}},target=/data --health-cmd '/usr/bin/etcdctl endpoint health' --health-interval 500ms "+
		"--health-retries 60 --health-start-period 2m box:1 '%s'", strings.Join(system, " "), member)
	m.ok("node1", "shoal run -d --name writer --network app -- sh -c '%s'", fmt.Sprintf(`n=0; while sleep 0.1; do n=$((n+1)); `+
		`etcdctl --endpoints q:2379 --command-timeout 1s put row$n x && echo row$n >> %s/q.acked; done`, m.dir))
	m.writes("q")

	first := m.nodeOf(1)
	m.succeeds("shoal node update --availability drain %s", first)
	m.ok("node1", "shoal node update --availability active %s", first)
	crowded := m.nodeOf(1)
	m.says(crowded+" has the majority of service q", "shoal doctor")
	m.succeeds("shoal node update --availability drain %s", crowded)
	m.ok("node1", "shoal node update --availability active %s", crowded)
	m.succeeds("shoal volume move q1 %s", crowded)

	// Its node now has only this member, and comes back without its disk.
	volumes := filepath.Join(m.dataDir(crowded), "volumes")
	m.must(m.Kill(t.Context(), crowded))
	m.says("which is down", "shoal svc ps q")
	if r := m.during("shoal svc update --env-add VERSION=2 q"); r.code != 1 || !strings.Contains(r.err, "waits for replica q.1") {
		t.Fatalf("the update: exit status %d: %s", r.code, r.err)
	}
	m.must(os.Rename(volumes, volumes+".away"))
	m.startAgent(crowded)
	m.says(crowded+" no longer has volume q1", "shoal doctor")
	m.must(os.RemoveAll(volumes))
	m.must(os.Rename(volumes+".away", volumes))
	m.says(`"state": "completed"`, "shoal svc inspect q")
	m.writes("q")

	acked := m.numbers("q.acked")
	has := strings.Fields(m.ok("node1", "shoal exec q.1 /usr/bin/etcdctl get --prefix --keys-only row"))
	all := len(acked)
	if missing := slices.DeleteFunc(acked, func(row string) bool { return slices.Contains(has, row) }); len(missing) > 0 {
		t.Errorf("%d of %d acknowledged rows are missing", len(missing), all)
	}
	t.Logf("all %d rows are there", all)
}
