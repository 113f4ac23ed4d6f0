package integration

import (
	"context"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/shoalnet/shoal/internal/kernel/nl"
	"github.com/shoalnet/shoal/internal/lab"
)

// inTurns returns a function that runs a subtest in a lab. The subtests get the same lab one after the other, and may
// kill its nodes. After a failure the next one gets a new lab.
func inTurns(t *testing.T, name string, o lab.Options) func(string, func(*testing.T, site)) {
	if o.Containers {
		needContainers(t)
	}
	o.Name = labName(name)
	var l *lab.Lab
	down := func() {
		if l == nil {
			return
		}
		if err := l.Down(context.Background()); err != nil {
			t.Errorf("lab down: %v", err)
		}
		if left, _ := nl.List("shoal-" + o.Name + "-"); len(left) > 0 {
			t.Errorf("the lab has left namespaces: %v", left)
		}
		l = nil
	}
	t.Cleanup(down)
	return func(name string, test func(*testing.T, site)) {
		passed := t.Run(name, func(t *testing.T) {
			if s := (site{t, l}); l == nil {
				l = up(t, o).Lab
			} else {
				t.Cleanup(s.explain)
				t.Cleanup(s.failOnRaces)
				s.tidy(o)
			}
			test(t, site{t, l})
		})
		if !passed {
			down()
		}
	}
}

// tidy starts the nodes that the last test has killed, and removes its objects.
func (s site) tidy(o lab.Options) {
	s.Helper()
	for _, n := range s.Nodes() {
		if !n.Running() {
			s.must(s.Start(s.Context(), n.Name))
		}
		if o.NoInit {
			s.ok(n.Name, "shoal leave --force")
		}
	}
	if o.NoInit {
		return
	}
	for _, n := range s.Nodes() {
		s.eventually(slow(time.Minute), func() error {
			if r := s.on(n.Name, "shoal", "node", "ls", "--format", "{{.Status}}"); r.out != strings.Repeat("ready\n", len(s.Nodes())) {
				return fmt.Errorf("the nodes, as %s sees them: %s%s", n.Name, r.out, r.err)
			}
			return nil
		})
	}
	s.reset()
	for _, kind := range []string{"secret", "config", "address"} {
		if ids := s.ok("node1", "shoal %s ls -q", kind); ids != "" {
			s.ok("node1", "shoal %s rm %s", kind, ids)
		}
	}
	if o.Containers {
		s.eventually(slow(time.Minute), s.containersLeft)
		for _, n := range s.Nodes() {
			s.ok(n.Name, "shoal volume prune -af")
			s.ok(n.Name, "shoal image prune -af")
		}
	}
}
