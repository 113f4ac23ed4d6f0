package integration

import (
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/internal/api/client"
	"github.com/shoalnet/shoal/internal/lab"
	"github.com/shoalnet/shoal/spec"
)

// databases is a lab with PostgreSQL and Redis on volumes and without constraints, to which clients write all the time.
type databases struct {
	site
	dir    string // of the clients' files
	random *rand.Rand
	loads  int
}

// databaseVolumes has the volume of each service.
var databaseVolumes = map[string]string{"db": "pg", "cache": "aof"}

func newDatabases(t *testing.T, name string) *databases {
	needContainers(t, "mmdebstrap")
	// The clients run on a fourth node, which takes no replicas and never fails.
	d := &databases{site: own(t, name, lab.Options{Nodes: 4, Containers: true}), dir: t.TempDir(), random: rand.New(rand.NewPCG(1, 2))}
	d.loadExamples()
	d.ok("node1", "shoal net create app")
	d.ok("node1", "shoal node update --availability pause node4")
	const policy = "--network app --update-monitor 200ms --rollback-monitor 200ms"
	d.ok("node1", "shoal svc create --name db %s --env POSTGRES_USER=app --env POSTGRES_PASSWORD=secret "+
		"--mount source=pg,target=/var/lib/postgresql/data postgres:debian", policy)
	d.ok("node1", "shoal svc create --name cache %s --mount source=aof,target=/data redis:debian "+
		"redis-server --bind 0.0.0.0 --protected-mode no --dir /data --appendonly yes --appendfsync always", policy)
	for service := range databaseVolumes {
		d.ok("node1", "shoal run -d --name w-%s --node node4 --network app -- python3 %s write %s %s/%s.acked", service, d.script(), service, d.dir, service)
		d.writes(service)
	}
	return d
}

func (d *databases) script() string { return filepath.Join(repo, "integration/testdata/writer.py") }

func (d *databases) numbers(file string) []string {
	b, _ := os.ReadFile(filepath.Join(d.dir, file))
	return strings.Fields(string(b))
}

// writes waits until a database acknowledges more rows.
func (d *databases) writes(service string) {
	d.Helper()
	before := len(d.numbers(service + ".acked"))
	d.eventually(90*time.Second, func() error {
		if len(d.numbers(service+".acked")) < before+3 {
			return fmt.Errorf("%s acknowledges nothing", service)
		}
		return nil
	})
}

// crowd puts the only tasks without a service on a node, so that any other node has fewer tasks.
func (d *databases) crowd(node string) {
	d.Helper()
	for i := max(d.loads-2, 0); i < d.loads; i++ {
		d.ok("node1", "shoal rm -f load%d", i)
	}
	for range 2 {
		d.ok("node1", "shoal run -d --name load%d --node %s -- sleep 10000", d.loads, node)
		d.loads++
	}
}

// other returns another node for replicas than the given one.
func (d *databases) other(node string) string {
	return slices.DeleteFunc([]string{"node1", "node2", "node3"}, func(n string) bool { return n == node })[d.random.IntN(2)]
}

func (d *databases) must(err error) {
	d.Helper()
	if err != nil {
		d.Fatal(err)
	}
}

// whole wants a database to run on the only copy of its volume, with every row that it has acknowledged.
func (d *databases) whole(service, after string) {
	d.Helper()
	d.eventually(90*time.Second, func() error {
		node, copies := d.runsOnce(service).NodeName, d.holders(databaseVolumes[service])
		if !slices.Equal(copies, []string{node}) {
			return fmt.Errorf("after %s: %s runs on %s, and %v have its volume", after, service, node, copies)
		}
		return nil
	})
	d.writes(service)
	acked := d.numbers(service + ".acked")
	d.eventually(60*time.Second, func() error {
		read := fmt.Sprintf("shoal exec w-%s python3 %s read %s %s/%s.read", service, d.script(), service, d.dir, service)
		if r := d.on("node1", words(read)...); r.code != 0 || len(d.numbers(service+".read")) == 0 {
			return fmt.Errorf("can't read %s: %s", service, r.err)
		}
		return nil
	})
	has := map[string]bool{}
	for _, n := range d.numbers(service + ".read") {
		has[n] = true
	}
	all := len(acked)
	if missing := slices.DeleteFunc(acked, func(n string) bool { return has[n] }); len(missing) > 0 {
		d.Fatalf("after %s: %d of %d acknowledged rows of %s are missing", after, len(missing), all, service)
	}
	d.Logf("%s: all %d rows of %s are there", after, all, service)
}

// TestDataUnpinned replaces the replicas of databases in every way, while their own node has most tasks.
func TestDataUnpinned(t *testing.T) {
	long(t)
	t.Parallel()
	d := newDatabases(t, "unpinned")
	run := func(lines ...string) func(service, node string) {
		return func(service, node string) {
			words := strings.NewReplacer("SERVICE", service, "VOLUME", databaseVolumes[service], "NODE", node, "OTHER", d.other(node))
			for _, line := range lines {
				d.ok("node1", "%s", words.Replace(line))
			}
		}
	}
	waits := func(service, node string) {
		d.eventually(60*time.Second, func() error {
			if r := d.on(d.other(node), "shoal", "svc", "ps", service); !strings.Contains(r.out, "is on "+node+", which is down") {
				return fmt.Errorf("%s doesn't wait for %s:\n%s%s", service, node, r.out, r.err)
			}
			return nil
		})
	}
	ways := []struct {
		name string
		do   func(service, node string)
	}{
		{"a crash", run("shoal kill -s KILL SERVICE.1")},
		{"an update and a rollback", run("shoal svc update --force SERVICE", "shoal svc rollback SERVICE")},
		{"a stop", run("shoal svc scale SERVICE=0", "shoal svc scale SERVICE=1", "shoal svc rebalance SERVICE")},
		{"a drain", func(_, node string) {
			d.drainBesideClients(node)
			d.ok("node1", "shoal node update --availability active %s", node)
		}},
		{"a move", run("shoal volume move VOLUME OTHER")},
		{"its node's death", func(service, node string) {
			d.must(d.Kill(t.Context(), node))
			waits(service, node)
			d.must(d.Start(t.Context(), node))
		}},
		{"a partition", func(service, node string) {
			d.must(d.Link(node, false))
			waits(service, node)
			d.must(d.Link(node, true))
		}},
	}
	for round := range max(rounds(t)/5, 1) {
		for i, way := range ways {
			service := []string{"db", "cache"}[(round+i)%2]
			node := d.runsOnce(service).NodeName
			d.crowd(node)
			way.do(service, node)
			for service := range databaseVolumes {
				d.whole(service, way.name)
			}
		}
	}
}

// TestDataMovedUnderKills kills the source, the target or the leader in each phase of a move.
func TestDataMovedUnderKills(t *testing.T) {
	long(t)
	t.Parallel()
	d := newDatabases(t, "moved")
	for round := range max(rounds(t)*9/10, len(movePhases)) {
		service := []string{"db", "cache"}[d.random.IntN(2)]
		from := d.runsOnce(service).NodeName
		to, phase, who := d.other(from), round%len(movePhases), []string{"source", "target", "leader"}[round%3]
		victim := map[string]string{"source": from, "target": to, "leader": d.leader()}[who]
		witness := d.other(victim)
		reached := d.phaseOfNextMove(witness)
		ended := make(chan result, 1)
		go func() { ended <- d.on(witness, "shoal", "volume", "move", databaseVolumes[service], to) }()
		for limit := time.Now().Add(time.Minute); reached() < phase; time.Sleep(2 * time.Millisecond) {
			if time.Now().After(limit) {
				t.Fatalf("the move doesn't reach phase %s: %+v", movePhases[phase], <-ended)
			}
		}
		what := "agent"
		if round%2 == 0 {
			d.must(d.KillAgent(victim))
		} else {
			what = "machine"
			d.must(d.Kill(t.Context(), victim))
			d.eventually(time.Minute, func() error {
				if r := d.on(witness, "shoal", "node", "ls", "--format", "{{.Name}} {{.Status}}"); !strings.Contains(r.out, victim+" down") {
					return fmt.Errorf("%s isn't down: %s%s", victim, r.out, r.err)
				}
				return nil
			})
		}
		d.must(d.Start(t.Context(), victim))
		r := <-ended
		after := fmt.Sprintf("a kill of the %s's %s in phase %s (exit status %d)", who, what, movePhases[phase], r.code)
		for service := range databaseVolumes {
			d.whole(service, after)
		}
		if now := d.runsOnce(service).NodeName; (now == to) != (r.code == 0) {
			t.Fatalf("after %s: %s was moved from %s to %s, and runs on %s:\n%s", after, service, from, to, now, r.err)
		}
	}
}

var movePhases = []string{spec.MoveCopying, spec.MoveStopping, spec.MoveFinishing, spec.MoveStarting, spec.MoveRemoving}

// phaseOfNextMove returns a function that tells the place in movePhases of the move that begins next: -1 before it
// has begun, and the list's length after it has ended.
func (d *databases) phaseOfNextMove(node string) func() int {
	c := client.New(filepath.Join(d.Dir, node, "shoal.sock"))
	last := func() *shoalv1.VolumeMove {
		known, err := c.Volumes(d.Context(), &shoalv1.ListVolumesRequest{})
		d.must(err)
		if len(known.Moves) == 0 {
			return nil
		}
		return known.Moves[len(known.Moves)-1]
	}
	before := last().GetId()
	return func() int {
		m := last()
		if m.GetId() == before {
			return -1
		}
		return slices.Index(append(slices.Clone(movePhases), m.Phase), m.Phase)
	}
}
