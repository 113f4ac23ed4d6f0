package integration

import (
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/shoalnet/shoal/internal/base/sleep"
	"github.com/shoalnet/shoal/internal/lab"
)

// guarded is one replica with a standby, in which PostgreSQL, Redis and testdata/files.py write to four volumes.
type guarded struct {
	*databases
	mu    sync.Mutex
	acks  []acknowledged
	given map[string]bool // the rows that failovers have given up, as "SERVICE NUMBER"
}

// acknowledged is how many rows each database had acknowledged at a time.
type acknowledged struct {
	at     time.Time
	counts map[string]int
}

type standbyCopy struct {
	Node                string
	AgeSeconds          *float64
	LongestPauseSeconds float64
}

func newGuarded(t *testing.T) *guarded {
	needContainers(t, "mmdebstrap")
	// The manager and the clients are on a node that takes no replicas and never fails.
	s := own(t, "standby", lab.Options{Nodes: 4, Managers: 1, Containers: true})
	g := &guarded{databases: &databases{site: s, dir: t.TempDir(), random: rand.New(rand.NewPCG(3, 4))}, given: map[string]bool{}}
	g.loadExamples()
	g.ok("node1", "shoal net create app")
	g.ok("node1", "shoal node update --availability pause node1")
	const programs = "python3 /files.py /files /names & " +
		"redis-server --bind 0.0.0.0 --protected-mode no --dir /aof --appendonly yes --appendfsync always --auto-aof-rewrite-min-size 16kb & " +
		"exec docker-entrypoint.sh postgres -c max_wal_size=32MB -c min_wal_size=32MB -c shared_buffers=1MB"
	g.ok("node1", "shoal svc create --name db --network name=app,alias=cache --update-monitor 200ms --env POSTGRES_USER=app "+
		"--env POSTGRES_PASSWORD=secret --mount source=pg,target=/var/lib/postgresql/data --mount source=aof,target=/aof "+
		"--mount source=files,target=/files --mount source=names,target=/names "+
		"--mount type=bind,source=%s/integration/testdata/files.py,target=/files.py,readonly postgres:debian sh -c '%s'", repo, programs)
	t.Cleanup(func() {
		if t.Failed() {
			r := g.on("node1", words("shoal logs --tail 30 db.1")...)
			t.Logf("the replica has said:\n%s%s", r.out, r.err)
		}
	})
	for service := range databaseVolumes {
		g.ok("node1", "shoal run -d --name w-%s --node node1 --network app -- python3 %s write %[1]s %[3]s/%[1]s.acked", service, g.script(), g.dir)
		g.writes(service)
	}
	g.sql("create table accounts as select n, 0 as money, repeat(n::text, 50) from generate_series(1, 2000) n")
	g.sql("create extension amcheck")
	g.transfer()
	var wg sync.WaitGroup
	t.Cleanup(wg.Wait)
	wg.Go(func() {
		for sleep.For(t.Context(), 100*time.Millisecond) {
			counts := map[string]int{"db": len(g.numbers("db.acked")), "cache": len(g.numbers("cache.acked"))}
			g.mu.Lock()
			g.acks = append(g.acks, acknowledged{time.Now(), counts})
			g.mu.Unlock()
		}
	})
	g.ok("node1", "shoal volume update --standby 10s pg")
	return g
}

func (g *guarded) sql(text string) string {
	g.Helper()
	return g.ok("node1", "shoal exec db.1 psql -U app -d postgres -Atc '%s'", text)
}

// transfer starts transfers that keep a sum, and cause checkpoints.
func (g *guarded) transfer() {
	g.ok("node1", "shoal exec -d db.1 sh -c '%s'",
		`while psql -U app -d postgres -c "update accounts set money = money + n % 2 * 2 - 1"; do sleep 0.2; done`)
}

// standby waits until the volume that is in use has one complete standby, on a node that is up.
func (g *guarded) standby() (source string, copied standbyCopy) {
	g.Helper()
	g.eventually(2*time.Minute, func() error {
		var rows []struct {
			Name, Node string
			Standbys   []standbyCopy
		}
		out := g.on("node1", words("shoal volume ls --all-nodes -o json")...).out
		_ = json.Unmarshal([]byte(out), &rows)
		for _, r := range rows {
			if r.Name == "pg" && len(r.Standbys) == 1 && r.Standbys[0].AgeSeconds != nil {
				source, copied = r.Node, r.Standbys[0]
				return nil
			}
		}
		return fmt.Errorf("pg has no standby: %s", out)
	})
	return source, copied
}

// awaitRound returns at a random moment of one of a standby's rounds, or a little later.
func (g *guarded) awaitRound(node string) {
	journal := filepath.Join(g.dataDir(node), "volumes/.standby-*/.journal/*")
	for limit := time.Now().Add(30 * time.Second); time.Now().Before(limit); time.Sleep(time.Millisecond) {
		if rounds, _ := filepath.Glob(journal); len(rounds) > 0 {
			break
		}
	}
	time.Sleep(time.Duration(g.random.Int64N(1 << g.random.IntN(31)))) // up to a second
}

// checkRows wants each row that was acknowledged before a moment. It gives up the others that are missing.
func (g *guarded) checkRows(moment time.Time) {
	g.Helper()
	g.mu.Lock()
	before := g.acks[slices.IndexFunc(g.acks, func(a acknowledged) bool { return a.at.After(moment) })-1]
	g.mu.Unlock()
	for service := range databaseVolumes {
		g.writes(service)
		acked, has := g.numbers(service+".acked"), map[string]bool{}
		g.ok("node1", "shoal exec w-%s python3 %s read %[1]s %[3]s/%[1]s.read", service, g.script(), g.dir)
		for _, n := range g.numbers(service + ".read") {
			has[n] = true
		}
		for i, n := range acked {
			if !has[n] && !g.given[service+" "+n] && i < before.counts[service] {
				g.Fatalf("%s lacks row %s, which is older than the copy", service, n)
			}
			if !has[n] {
				g.given[service+" "+n] = true
			}
		}
	}
}

func (g *guarded) checkFiles(node string, starts int) {
	g.Helper()
	if got := g.sql("select count(*), sum(money), bt_index_parent_check($$numbers_pkey$$, true) from accounts"); got != "2000|0|" {
		g.Fatalf("the accounts are %s", got)
	}
	g.eventually(time.Minute, func() error {
		text, err := os.ReadFile(filepath.Join(g.dataDir(node), "volumes/files/_data/verdicts"))
		if strings.Count(string(text), "ok ") != starts || strings.Contains(string(text), "wrong") {
			return fmt.Errorf("after %d starts, files.py says %q: %w", starts, text, err)
		}
		return nil
	})
}

// TestDataStandby cuts the power of a replica's node, or of its standby's and then its own, at random moments.
func TestDataStandby(t *testing.T) {
	long(t)
	t.Parallel()
	g := newGuarded(t)
	var oldest, pause float64
	total := max(rounds(t), 2)
	for round := range total {
		source, copied := g.standby()
		g.awaitRound(copied.Node)
		if round%2 == 1 { // the copy then has to recover by itself
			g.must(g.PowerCut(t.Context(), copied.Node))
		}
		died := time.Now()
		g.must(g.PowerCut(t.Context(), source))
		if round%2 == 1 {
			g.must(g.Start(t.Context(), copied.Node))
			time.Sleep(slow(3 * time.Second)) // for its report
		}
		g.says("shoal svc ps --no-trunc db", "start on its standby on "+copied.Node)
		asked := time.Now()
		_, copied = g.standby()
		moment := asked.Add(-time.Duration(*copied.AgeSeconds * float64(time.Second)))
		oldest, pause = max(oldest, died.Sub(moment).Seconds()), max(pause, copied.LongestPauseSeconds)
		g.ok("node1", "shoal volume failover --force pg")
		g.checkRows(moment)
		g.checkFiles(copied.Node, round+2)
		g.transfer()
		g.must(g.Start(t.Context(), source))
		g.eventually(time.Minute, func() error { // the node first removes the replica that it had
			if r := g.on("node1", words("shoal volume rm --node "+source+" pg aof files names -f")...); r.code != 0 {
				return fmt.Errorf("volume rm: %s", r.err)
			}
			return nil
		})
	}
	t.Logf("%d failovers gave up %d rows; the oldest copy had %.1f s, and the longest pause %.3f s", total, len(g.given), oldest, pause)

	// A drain loses nothing.
	source, copied := g.standby()
	g.ok("node1", "shoal node update --availability drain %s", source)
	if at := g.runsOnce("db").NodeName; at != copied.Node {
		t.Errorf("the drain went to %s, and the standby was on %s", at, copied.Node)
	}
	drained := time.Now()
	g.writes("db")
	time.Sleep(200 * time.Millisecond) // for the next count
	g.checkRows(drained)
	g.checkFiles(copied.Node, total+2)
}
