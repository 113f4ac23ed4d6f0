package integration

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/shoalnet/shoal/internal/lab"
)

// Long tests of data: "make test-data" runs those that are named TestData…, rounds times
// what they do. Other runs do it once.
func rounds(t *testing.T) int {
	n, err := strconv.Atoi(os.Getenv("SHOAL_DATA_ROUNDS"))
	if err != nil || n < 1 {
		return 1
	}
	t.Logf("%d rounds", n)
	return n
}

var exampleImages = sync.OnceValues(func() (string, error) {
	out, err := exec.Command(filepath.Join(repo, "examples/images")).CombinedOutput()
	if err != nil {
		return "", fmt.Errorf("examples/images: %w: %s", err, out)
	}
	return filepath.Join(repo, "bin/examples.tar"), nil
})

// loadExamples gives all nodes of a lab the images of examples/images.
func (s site) loadExamples() {
	s.Helper()
	file, err := exampleImages()
	if err != nil {
		s.Fatal(err)
	}
	if out, err := exec.Command(filepath.Join(bin, "shoal"), "lab", "load", "--name", s.Name, file).CombinedOutput(); err != nil {
		s.Fatalf("lab load: %v: %s", err, out)
	}
}

// TestDataOnVolumes: whatever replaces a database on a volume, what it acknowledged is
// there. Clients write all the time. The directories of db and queue are on all nodes, as a
// network file system is, so their replicas move with their data.
func TestDataOnVolumes(t *testing.T) {
	long(t)
	t.Parallel()
	needContainers(t, "mmdebstrap")
	rounds := rounds(t)
	s := own(t, "data", lab.Options{Nodes: 3, Containers: true})
	begun := time.Now()
	took := func(what string) { t.Logf("%s: %.1f s", what, time.Since(begun).Seconds()); begun = time.Now() }
	s.loadExamples()
	took("images loaded")
	dir := t.TempDir()
	for _, d := range []string{"db", "queue-1", "queue-2"} {
		if err := os.Mkdir(filepath.Join(dir, d), 0o777); err != nil {
			t.Fatal(err)
		}
	}
	for _, d := range []string{dir, filepath.Join(dir, "queue-1"), filepath.Join(dir, "queue-2")} {
		if err := os.Chmod(d, 0o777); err != nil { // each image has its own users
			t.Fatal(err)
		}
	}
	script := filepath.Join(dir, "writer.py")
	if b, err := os.ReadFile(filepath.Join(repo, "integration/testdata/writer.py")); err != nil || os.WriteFile(script, b, 0o755) != nil {
		t.Fatal(err)
	}

	s.ok("node1", "shoal net create app")
	services := []string{"db", "cache", "queue"}
	const policy = "--network app --update-monitor 200ms --rollback-monitor 200ms --update-parallelism 0"
	const anyNode = policy + " --on-missing-volume empty" // the lab's nodes have the same directories
	s.ok("node1", "shoal svc create --name db %s --env POSTGRES_USER=app --env POSTGRES_PASSWORD=secret --mount type=bind,source=%s/db,target=/var/lib/postgresql/data postgres:debian", anyNode, dir)
	s.ok("node1", "shoal svc create --name cache %s --constraint node.hostname==node1 --mount type=volume,source=cache,target=/data redis:debian redis-server --bind 0.0.0.0 --protected-mode no --dir /data --appendonly yes --appendfsync always", policy)
	s.ok("node1", "shoal svc create --name queue --replicas 2 %s --mount type=bind,source=%s/queue-{{.Task.Slot}},target=/data beanstalkd:debian", anyNode, dir)
	acked := func(svc string) map[string]bool {
		b, _ := os.ReadFile(filepath.Join(dir, svc+".acked"))
		out := map[string]bool{}
		for _, n := range strings.Fields(string(b)) {
			out[n] = true
		}
		return out
	}
	written := func(than map[string]int) {
		t.Helper()
		for _, svc := range services {
			s.eventually(60*time.Second, func() error {
				if n := len(acked(svc)); n <= than[svc] {
					return fmt.Errorf("%s acknowledges nothing: %d\n%s", svc, n, s.on("node1", "shoal", "logs", "w-"+svc).err)
				}
				return nil
			})
		}
	}
	for _, svc := range services {
		s.ok("node1", "shoal run -d --name w-%s --network app -- python3 %s write %s %s/%s.acked", svc, script, svc, dir, svc)
	}
	written(nil)
	took("databases made")

	// each does something with all services at once.
	each := func(line string) {
		t.Helper()
		var wg sync.WaitGroup
		for _, svc := range services {
			wg.Go(func() {
				if r := s.on("node1", words(fmt.Sprintf(line, svc))...); r.code != 0 {
					t.Errorf("%s: %s%s", fmt.Sprintf(line, svc), r.out, r.err)
				}
			})
		}
		wg.Wait()
	}
	whole := func() {
		t.Helper()
		s.eventually(60*time.Second, func() error {
			for _, svc := range services {
				if n, want := len(s.running(svc)), map[string]int{"queue": 2}[svc]; n != max(want, 1) {
					return fmt.Errorf("%s has %d replicas", svc, n)
				}
			}
			return nil
		})
	}
	for i := range rounds {
		before := map[string]int{}
		for _, svc := range services {
			before[svc] = len(acked(svc))
		}
		each(fmt.Sprintf("shoal svc update -q --env-add V=%d %%s", i))
		node := s.running("db")[0].NodeName
		s.drainBesideClients(node)
		s.eventually(60*time.Second, func() error {
			if ts := s.running("db"); len(ts) != 1 || ts[0].NodeName == node {
				return fmt.Errorf("db does not leave %s: %+v", node, ts)
			}
			return nil
		})
		s.ok("node1", "shoal node update --availability active %s", node)
		whole()
		each("shoal svc rebalance -q %s")
		each("shoal svc update -q --force %s")
		each("shoal kill -s KILL %s.1") // a crash
		whole()
		written(before)
		took(fmt.Sprintf("round %d", i+1))
	}

	for _, svc := range services {
		s.ok("node1", "shoal rm -f w-%s", svc)
		want := acked(svc)
		s.ok("node1", "shoal run --rm --network app -- python3 %s read %s %s/%s.read", script, svc, dir, svc)
		b, err := os.ReadFile(filepath.Join(dir, svc+".read"))
		if err != nil {
			t.Fatal(err)
		}
		missing, all := len(want), len(want)
		for _, n := range strings.Fields(string(b)) {
			if want[n] {
				delete(want, n)
				missing--
			}
		}
		if missing > 0 {
			t.Errorf("%s: of %d acknowledged writes %d are missing", svc, all, missing)
		} else {
			t.Logf("%s: all of %d acknowledged writes are there", svc, all)
		}
	}
}
