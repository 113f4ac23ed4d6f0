package integration

import (
	"context"
	"os"
	"path/filepath"
	"strconv"
	"sync"
	"testing"
	"time"

	"github.com/shoalnet/shoal/integration/internal/differential"
	"github.com/shoalnet/shoal/internal/testkit/seedtest"
	"github.com/shoalnet/shoal/lab"
)

// sequenceLength is the number of calls in a generated sequence.
const sequenceLength = 30

// besideDockerd starts a lab whose node1 is in no cluster, with Debian's dockerd on node2.
func besideDockerd(t *testing.T, name string) (site, differential.Pair, *dockerEngine) {
	t.Helper()
	busybox := needContainers(t, "docker", "dockerd")
	dir, err := os.MkdirTemp("/tmp", "shoal-dif") //nolint:usetesting // a socket's path must be short
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		unmountBelow(dir)
		_ = os.RemoveAll(dir)
	})
	s := own(t, name, lab.Options{Nodes: 2, Containers: true, NoInit: true})
	d := s.dockerEngine("node2", dir, "dockerd")
	image := build(t, "amd64", map[string]string{"bin/busybox": busybox, "bin/sh": busybox},
		map[string]any{"Env": []string{"PATH=/bin", "A=image"}, "Labels": map[string]string{"from": "image"}},
	).archive(t, differential.Image)
	d.must("rmi tools")
	d.must("load -i %s", image)
	s.ok("node1", "shoal image load -i %s", image)
	return s, differential.Pair{
		Reference: differential.At(filepath.Join(dir, "docker.sock")),
		Tested:    differential.At(filepath.Join(s.Nodes()[0].Dir, "run/docker.sock")),
	}, d
}

// likeDockerd fails the test with the shortest part of a sequence at which Shoal differs from dockerd.
func (s site) likeDockerd(p differential.Pair, name string, calls []differential.Call) {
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
func (s site) generated(p differential.Pair, first, n uint64) {
	s.Helper()
	for i := range n {
		if i == n/2 {
			s.ok("node1", "shoal init")
		}
		s.likeDockerd(p, "seed "+strconv.FormatUint(first+i, 10), differential.Generate(first+i, sequenceLength))
	}
}

// likeASwarm compares the lives of services, those side by side that leave the node alone.
func (s site) likeASwarm(p differential.Pair, reference *dockerEngine) {
	s.Helper()
	reference.must("swarm init --advertise-addr %s", s.addrOf("node2"))
	defer reference.must("swarm leave --force")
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

// TestLikeDockerd: Shoal answers generated sequences of calls as dockerd does, and shows services, tasks and nodes as a
// swarm does. SHOAL_SEQUENCE gives it one sequence instead.
func TestLikeDockerd(t *testing.T) {
	t.Parallel()
	s, p, swarm := besideDockerd(t, "dif")
	calls, err := differential.Parse(os.Getenv("SHOAL_SEQUENCE"))
	switch {
	case err != nil:
		t.Fatal(err)
	case len(calls) > 0:
		s.likeDockerd(p, "the sequence", calls)
	default:
		s.generated(p, 1, 4)
		s.likeASwarm(p, swarm)
	}
}

// TestLikeDockerdLong has more sequences. SHOAL_SEED is the seed of the first.
func TestLikeDockerdLong(t *testing.T) {
	long(t)
	s, p, _ := besideDockerd(t, "difl")
	s.generated(p, seedtest.Get(t, 5), 30)
}
