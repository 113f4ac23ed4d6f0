package integration

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/shoalnet/shoal/integration/internal/differential"
	"github.com/shoalnet/shoal/internal/lab"
	"github.com/shoalnet/shoal/internal/testkit/seedtest"
)

// sequenceLength is the number of calls in a generated sequence.
const sequenceLength = 30

// besideDockerd starts a lab with pairs of nodes: the first of each is in no cluster, and the second has Debian's dockerd.
func besideDockerd(t *testing.T, name string, pairs int) (s site, c differential.Cluster, engines []*dockerEngine) {
	t.Helper()
	busybox := needContainers(t, "docker", "dockerd")
	dirs := make([]string, pairs)
	for i := range dirs {
		dir, err := os.MkdirTemp("/tmp", "shoal-dif") //nolint:usetesting // a socket's path must be short
		if err != nil {
			t.Fatal(err)
		}
		dirs[i] = dir
		t.Cleanup(func() {
			unmountBelow(dir)
			_ = os.RemoveAll(dir)
		})
	}
	s = own(t, name, lab.Options{Nodes: 2 * pairs, Containers: true, NoInit: true})
	image := build(t, "amd64", map[string]string{"bin/busybox": busybox, "bin/sh": busybox},
		map[string]any{"Env": []string{"PATH=/bin", "A=image"}, "Labels": map[string]string{"from": "image"}},
	).archive(t, differential.Image)
	for i, dir := range dirs {
		tested := s.Nodes()[2*i]
		d := s.dockerEngine(s.Nodes()[2*i+1].Name, dir, "dockerd")
		d.must("rmi tools")
		d.must("load -i %s", image)
		s.ok(tested.Name, "shoal image load -i %s", image)
		engines, c = append(engines, d), append(c, differential.Pair{
			Reference: differential.At(filepath.Join(dir, "docker.sock")),
			Tested:    differential.At(filepath.Join(tested.Dir, "run/docker.sock")),
		})
	}
	return s, c, engines
}

// joinWorkers makes the second pair workers of the first, which are managers. Names then stay with their nodes, as in Docker.
func (s site) joinWorkers(engines []*dockerEngine) {
	s.Helper()
	engines[1].must("swarm join --token %s %s", engines[0].must("swarm join-token -q worker"), s.addrOf("node2"))
	s.Cleanup(func() { engines[1].must("swarm leave --force") })
	s.ok("node3", "shoal join --token %s %s", s.ok("node1", "shoal token show -q worker"), s.addrOf("node1"))
}

// initSwarm makes the first dockerd a manager.
func (s site) initSwarm(reference *dockerEngine) {
	s.Helper()
	reference.must("swarm init --advertise-addr %s", s.addrOf("node2"))
	s.Cleanup(func() { reference.must("swarm leave --force") })
}

// likeDockerd fails the test with the shortest part of a sequence at which Shoal differs from dockerd.
func (s site) likeDockerd(p differential.Cluster, name string, calls []differential.Call) {
	s.Helper()
	found, err := p.Run(s.Context(), calls)
	if err != nil {
		s.Fatalf("%s: %v\n%s", name, err, differential.Text(calls))
	}
	if len(found) == 0 {
		return
	}
	calls = calls[:min(found[0].Step+1, len(calls))]
	if !s.Failed() { // only the first: it takes long
		ctx, cancel := context.WithTimeout(s.Context(), 2*time.Minute)
		defer cancel()
		calls = differential.Shrink(ctx, calls, func(part []differential.Call) bool {
			again, _ := p.Run(s.Context(), part)
			if len(again) > 0 {
				found = again
			}
			return len(again) > 0
		})
	}
	text := ""
	for _, d := range found[:min(len(found), 12)] {
		text += "\n" + d.String()
	}
	s.Errorf("%s differs:%s\nSHOAL_SEQUENCE repeats these calls:\n%s", name, text, differential.Text(calls))
}

// generated compares the sequences of some seeds: the first half outside of a cluster, the rest on a manager.
func (s site) generated(p differential.Cluster, first, n uint64) {
	s.Helper()
	for i := range n {
		if i == n/2 {
			s.ok("node1", "shoal init")
		}
		s.likeDockerd(p, "seed "+strconv.FormatUint(first+i, 10), differential.Generate(first+i, sequenceLength))
	}
}

// generatedOnNodes compares the sequences of some seeds that go to a manager and a worker in turns.
func (s site) generatedOnNodes(c differential.Cluster, first, n uint64) {
	s.Helper()
	for seed := first; seed < first+n; seed++ {
		s.likeDockerd(c, fmt.Sprint("seed ", seed, " on two nodes"), differential.GenerateOn(len(c), seed, sequenceLength*3/2))
	}
}

// readBack checks that the objects of some seeds can be posted back as they are shown.
func (s site) readBack(p differential.Pair, first, n uint64) {
	s.Helper()
	for seed := first; seed < first+n; seed++ {
		what, found, err := p.ReadBack(s.Context(), seed)
		for _, d := range found {
			s.Errorf("seed %d, %s: %s: Docker has %q, Shoal has %q", seed, what, d.Key, d.Reference, d.Tested)
		}
		if err != nil {
			s.Fatalf("seed %d, %s: %v", seed, what, err)
		}
	}
}

// likeASwarm compares the lives of services, those side by side that leave the node alone.
func (s site) likeASwarm(p differential.Pair) {
	s.Helper()
	live := func(l differential.Life) {
		found, err := p.Live(s.Context(), l)
		for _, d := range found {
			s.Errorf("a service %s: %s: Docker has %q, Shoal has %q", l.Name, d.Key, d.Reference, d.Tested)
		}
		if err != nil {
			s.Errorf("a service %s: %v", l.Name, err)
		}
	}
	var wg sync.WaitGroup
	for _, l := range differential.Lives {
		if !l.Alone() {
			wg.Go(func() { live(l) })
		}
	}
	wg.Wait()
	for _, l := range differential.Lives {
		if l.Alone() {
			live(l)
		}
	}
}

// TestLikeDockerd: Shoal answers generated sequences of calls as dockerd does: in no cluster, as a manager, and as a
// manager with a worker. It shows services, tasks and nodes as a swarm does. SHOAL_SEQUENCE gives it one sequence instead.
func TestLikeDockerd(t *testing.T) {
	t.Parallel()
	s, c, engines := besideDockerd(t, "dif", 2)
	calls, err := differential.Parse(os.Getenv("SHOAL_SEQUENCE"))
	switch {
	case err != nil:
		t.Fatal(err)
	case strings.Contains(os.Getenv("SHOAL_SEQUENCE"), "@"):
		s.ok("node1", "shoal init")
		s.initSwarm(engines[0])
		s.joinWorkers(engines)
		s.likeDockerd(c, "the sequence", calls)
	case len(calls) > 0:
		s.likeDockerd(c[:1], "the sequence", calls)
	default:
		s.generated(c[:1], 1, 2)
		s.initSwarm(engines[0])
		s.likeASwarm(c[0])
		s.readBack(c[0], 0, 12)
		s.joinWorkers(engines)
		s.generatedOnNodes(c, 1, 2)
	}
}

// TestLikeDockerdLong has more sequences and objects. SHOAL_SEED is the seed of the first.
func TestLikeDockerdLong(t *testing.T) {
	long(t)
	s, c, engines := besideDockerd(t, "difl", 2)
	seed := seedtest.Get(t, 5)
	s.generated(c[:1], seed, 16)
	s.initSwarm(engines[0])
	s.readBack(c[0], seed, 90)
	s.joinWorkers(engines)
	s.generatedOnNodes(c, seed, 10)
}
