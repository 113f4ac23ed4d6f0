package integration

import (
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"
)

// holders returns the names of the nodes whose disks have a volume, or a part of a copy of it.
func (s site) holders(volume string) (nodes []string) {
	for _, n := range s.Nodes() {
		whole, _ := filepath.Glob(filepath.Join(s.dataDir(n.Name), "volumes", volume))
		staged, _ := filepath.Glob(filepath.Join(s.dataDir(n.Name), "volumes/.move-*", volume))
		if len(whole)+len(staged) > 0 {
			nodes = append(nodes, n.Name)
		}
	}
	return nodes
}

// runsOnce waits until one replica of a service runs, and returns it.
func (s site) runsOnce(service string) (replica task) {
	s.Helper()
	s.eventually(90*time.Second, func() error {
		var tasks []task
		r := s.on("node1", "shoal", "svc", "ps", "-o", "json", service)
		_ = json.Unmarshal([]byte(r.out), &tasks) // without a leader there is no answer yet
		tasks = slices.DeleteFunc(tasks, func(t task) bool { return t.Desired != "running" || t.Status.State != "running" })
		if len(tasks) != 1 {
			return fmt.Errorf("%s has %d replicas: %s%s", service, len(tasks), r.out, r.err)
		}
		replica = tasks[0]
		return nil
	})
	return replica
}

// says waits until a command prints all of the texts.
func (s site) says(line string, texts ...string) {
	s.Helper()
	s.eventually(30*time.Second, func() error {
		r := s.on("node1", words(line)...)
		out := strings.Join(strings.Fields(r.out+r.err), " ")
		if i := slices.IndexFunc(texts, func(text string) bool { return !strings.Contains(out, text) }); i >= 0 {
			return fmt.Errorf("%s doesn't say %q:\n%s%s", line, texts[i], r.out, r.err)
		}
		return nil
	})
}

// testReplicaStaysWithItsVolume follows a replica through a crash, a move, drains and its node's death. It appends a
// line to a file whenever it starts.
func testReplicaStaysWithItsVolume(t *testing.T, s site) {
	s.ok("node1", "shoal image load -i %s", boxWith(t, needContainers(t), nil).archive(t, "box:1"))
	file := func(node, name string) string { return filepath.Join(s.dataDir(node), "volumes/data/_data", name) }
	on := func(node string, starts int) {
		t.Helper()
		if got := s.runsOnce("db").NodeName; got != node {
			t.Fatalf("db runs on %s, want %s", got, node)
		}
		if b, err := os.ReadFile(file(node, "starts")); strings.Count(string(b), "\n") != starts {
			t.Fatalf("the volume on %s has %q, want %d lines: %v", node, b, starts, err)
		}
	}

	// The first replica goes to the volume, although that node has most tasks.
	s.ok("node1", "shoal volume create --node node2 --label kind=test data")
	s.ok("node1", "shoal run -d --node node2 -- sleep 1000")
	const program = "echo started >> /data/starts; exec busybox nc -ll -p 80 -e true"
	s.ok("node1", "shoal svc create --name db --stop-grace-period 100ms --update-monitor 100ms --mount source=data,target=/data box:1 '%s'", program)
	on("node2", 1)
	crashed := s.runsOnce("db")
	s.ok("node1", "shoal kill -s KILL db.1")
	s.eventually(30*time.Second, func() error {
		if s.runsOnce("db").ID == crashed.ID {
			return fmt.Errorf("db was not replaced")
		}
		return nil
	})
	s.ok("node1", "shoal svc update --force db")
	on("node2", 3)

	if err := os.WriteFile(file("node2", "large"), make([]byte, 8<<20), 0o640); err != nil {
		t.Fatal(err)
	}
	// The target gets the image first. Without it the move fails before the replica stops.
	s.ok("node1", "shoal svc update --pull never db")
	s.fails("node1", "can't get the replica's image", "shoal volume move -q data node3")
	s.ok("node1", "shoal svc update --pull missing db")
	on("node2", 3)
	s.ok("node1", "shoal volume move data node3")
	on("node3", 4)
	s.says("shoal volume inspect --node node3 data", `"kind": "test"`)
	if got := s.holders("data"); !slices.Equal(got, []string{"node3"}) {
		t.Fatalf("after the move %v have the volume", got)
	}

	// The only other node has a disk that is too small.
	small := filepath.Join(s.dataDir("node2"), "volumes")
	if err := unix.Mount("tmpfs", small, "tmpfs", 0, "size=4m"); err != nil {
		t.Fatal(err)
	}
	defer func() { _ = unix.Unmount(small, unix.MNT_DETACH) }()
	s.ok("node1", "shoal node update --availability pause node1")
	s.fails("node1", "no space left on device", "shoal volume move -q data node2")
	s.fails("node1", "keeps running on node3", "shoal node update -q --availability drain node3")
	on("node3", 4)
	if err := unix.Mount("", small, "", unix.MS_REMOUNT, "size=64m"); err != nil {
		t.Fatal(err)
	}
	s.says("shoal events --since 1h --until 0s -f type=volume", "from=node3, phase=done, to=node2")
	on("node2", 5)
	s.ok("node1", "shoal node update --availability active node3")
	s.drainBesideClients("node2")
	on("node3", 6)
	s.ok("node1", "shoal node update --availability active node1")

	if err := s.Kill(t.Context(), "node3"); err != nil {
		t.Fatal(err)
	}
	for _, line := range []string{"shoal svc ps db", "shoal doctor"} {
		s.says(line, "volume data is on node3, which is down", "shoal volume rm --give-up --node node3 data")
	}
	s.says("shoal svc update --on-missing-volume empty db", "started on a new copy of volume data: the newer data is on node3")
	on("node1", 1)
	s.says("shoal events --since 1h --until 0s -f type=volume", "volume diverge data")
	if err := s.Start(t.Context(), "node3"); err != nil {
		t.Fatal(err)
	}
	s.says("shoal doctor", "without the newer data that it left on node3")
	s.eventually(30*time.Second, func() error { // the node first removes the replica that it had
		if r := s.on("node1", words("shoal volume rm --node node3 data")...); r.code != 0 {
			return fmt.Errorf("volume rm: %s", r.err)
		}
		return nil
	})
	s.says("shoal doctor", "every replica has its data")

	// A deploy tells of a start without the data, too.
	const stack = `services:
  db:
    image: box:1
    command: [echo data > /data/file; exec sleep 1000]
    stop_grace_period: 100ms
    volumes: [data:/data]
    deploy: {x-shoal: {on-missing-volume: empty}, update_config: {monitor: 100ms}, placement: {constraints: [node.hostname==%s]}}
volumes: {data: {}}
`
	for _, step := range [][2]string{{"node3", ""}, {"node1", "warning: st_db.1: started on a new copy of volume st_data: the newer data is on node3\n"}} {
		if r := s.in(fmt.Sprintf(stack, step[0]), "node1", words("shoal stack deploy -q --resolve-image never -c - st")...); r.code != 0 || r.err != step[1] {
			t.Errorf("deploy on %s: exit status %d, %q, want %q", step[0], r.code, r.err, step[1])
		}
	}
}
