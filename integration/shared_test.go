package integration

import (
	"context"
	"fmt"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/shoalnet/shoal/internal/kernel/nl/nltest"
	"github.com/shoalnet/shoal/internal/lab"
)

// sharedLab is a lab that tests use one after the other. A test that fails may have left it in any state, so the next
// test gets a new one.
type sharedLab struct {
	options lab.Options
	lab     *lab.Lab // nil until a test needs it
	nodes   string   // their state when the lab was new
}

var theLab = &sharedLab{options: lab.Options{Name: "it"}}

// shared is the lab of the tests that leave nodes alone. Tests that use it don't
// run in parallel, and have it to themselves.
func shared(t *testing.T) site {
	t.Helper()
	l := theLab
	s := l.take(t)
	t.Cleanup(func() {
		if err := l.giveBack(s, t.Failed()); err != nil {
			t.Error(err)
		}
	})
	t.Cleanup(func() {
		if !t.Failed() {
			s.reset()
		}
	})
	t.Cleanup(s.explain)
	t.Cleanup(s.failOnRaces)
	return s
}

// take returns the lab, and starts it if necessary.
func (l *sharedLab) take(t *testing.T) site {
	t.Helper()
	if l.lab != nil {
		return site{t, l.lab}
	}
	o := forGuest(likeReal(l.options))
	o.Name, o.Binary = labName(o.Name), filepath.Join(bin, "shoal")
	if inVM && !nltest.HasCards() && o.AgentArgs == nil {
		o.AgentArgs = []string{"--fast-path=network"} // else sockets would balance, not IPVS
	}
	ctx, cancel := context.WithTimeout(context.Background(), slow(time.Minute))
	defer cancel()
	made, err := lab.Up(ctx, o)
	if err != nil {
		t.Fatalf("lab up: %v", err)
	}
	s := site{t, made}
	l.lab, l.nodes = made, s.nodeStates()
	return s
}

// giveBack keeps the lab for the next test, unless this one has failed or has changed the nodes.
func (l *sharedLab) giveBack(s site, failed bool) error {
	if failed {
		return l.remove()
	}
	if now := s.nodeStates(); now != l.nodes {
		s.Logf("replacing the shared lab, whose nodes were\n%sand are\n%s", l.nodes, now)
		return l.remove()
	}
	return nil
}

// remove removes the lab, if it is up.
func (l *sharedLab) remove() error {
	old := l.lab
	if old == nil {
		return nil
	}
	l.lab = nil
	if err := old.Down(context.Background()); err != nil {
		return fmt.Errorf("lab down: %w", err)
	}
	return nil
}

// nodeStates returns what tests take for granted of a lab's nodes. Any manager may be the leader.
func (s site) nodeStates() string {
	r := s.on("node1", "shoal", "node", "ls", "--format", "{{.Name}} {{.Status}} {{.Availability}} {{.Role}}")
	states := strings.ReplaceAll(r.out, "leader", "manager") + r.err
	for _, n := range s.Nodes() {
		if !n.Running() {
			states += n.Name + " has no agent\n"
		}
	}
	return states
}

func TestDamagedLabIsReplaced(t *testing.T) {
	l := &sharedLab{options: lab.Options{Name: "damaged", Nodes: 1}}
	t.Cleanup(func() { _ = l.remove() })
	for _, c := range []struct {
		command      string
		failed, kept bool
	}{
		{"shoal node ls", false, true},
		{"shoal node update --availability drain node1", false, false},
		{"shoal node ls", true, false},
	} {
		s := l.take(t)
		if got := s.nodeStates(); got != "node1 ready active manager\n" {
			t.Errorf("before %+v the nodes are %q", c, got)
		}
		s.ok("node1", "%s", c.command)
		if err := l.giveBack(s, c.failed); err != nil || isUp(s.Name) != c.kept {
			t.Errorf("%+v: the lab is up: %t, %v", c, isUp(s.Name), err)
		}
	}
}
