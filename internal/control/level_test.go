package control

import (
	"bytes"
	"errors"
	"fmt"
	"strings"
	"testing"

	"connectrpc.com/connect"
	"github.com/hashicorp/raft"

	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/internal/base/levels"
	"github.com/shoalnet/shoal/internal/control/internal/nodes"
	"github.com/shoalnet/shoal/internal/state"
	"github.com/shoalnet/shoal/spec"
)

func (n *simNode) level() int {
	level := 0
	n.mgr.fsm.read(func(s *state.State) { level = s.Level() })
	return level
}

// reportAt returns the report of a node whose build has a level.
func reportAt(n *simNode, level int32) *shoalv1.ReportRequest {
	return &shoalv1.ReportRequest{Node: n.node.ID, ManagerReady: true, Level: level, Build: fmt.Sprintf("v%d", level),
		Addr: n.node.Addr.String(), ControlPort: int32(n.node.ControlPort), GossipPort: int32(n.node.GossipPort)}
}

// tell sends that report.
func tell(t *testing.T, to, n *simNode, level int32) error {
	_, err := to.as(n.node.ID, n.node.Role).Report(testCtx(t), reportAt(n, level))
	return err
}

// says is tell for a report that must be accepted.
func says(t *testing.T, to, n *simNode, level int32) {
	t.Helper()
	if err := tell(t, to, n, level); err != nil {
		t.Fatalf("report of %s: %v", n.node.Name, err)
	}
}

func isRefusal(err error, text string) bool {
	return err != nil && connect.CodeOf(err) == connect.CodeFailedPrecondition && strings.Contains(err.Error(), text)
}

func awaitLevel(t *testing.T, want int, all ...*simNode) {
	t.Helper()
	eventually(t, "the cluster's level", func() error {
		for _, n := range all {
			if n.level() != want {
				return fmt.Errorf("%s has %d, want %d", n.node.Name, n.level(), want)
			}
		}
		return nil
	})
}

// A new cluster has no manager in its state for a moment, and so none that is behind.
func TestLevelWaitsForTheFirstManager(t *testing.T) {
	n := newNode(t, "node1", spec.RoleManager)
	n.start()
	only := raft.Server{ID: raft.ServerID(n.node.ID), Address: n.mgr.address()}
	if err := n.mgr.raft.BootstrapCluster(raft.Configuration{Servers: []raft.Server{only}}).Error(); err != nil {
		t.Fatal(err)
	}
	leaderAmong(t, []*simNode{n})
	first := &state.InitCluster{Cluster: testCluster, DefaultNetwork: spec.NewID(), Trust: testTrust, Level: levels.Lowest}
	if _, err := n.mgr.Propose(testCtx(t), state.Command{InitCluster: first}); err != nil {
		t.Fatal(err)
	}
	n.mgr.levels.raise(testCtx(t))
	if n.level() != levels.Lowest {
		t.Errorf("the level is %d, and the manager has %d", n.level(), levels.Lowest)
	}
}

// TestFeatureLevel: the level is that of the manager that has least, it goes up when
// the last one has more, and until then nothing of it is in the log.
func TestFeatureLevel(t *testing.T) {
	t.Parallel()
	all := newClusterAt(t, levels.Lowest, 3)
	l := leaderAmong(t, all)
	others := without(all, l)
	says(t, l, l, state.Level)
	says(t, l, others[0], state.Level)

	// A new field is refused with the name of the manager that is in the way, and is not logged.
	before := l.snapshot()
	_, err := l.mgr.Propose(testCtx(t), state.Command{CreateService: &state.CreateService{Restore: true}})
	want := fmt.Sprintf("create_service.restore needs all managers at feature level %d, and the cluster is at level %d, as %s runs level %[2]d: upgrade shoal there",
		state.Level, levels.Lowest, others[1].node.Name)
	if !errors.Is(err, state.ErrLevel) || !isRefusal(err, want) {
		t.Errorf("%v\nwant %s", err, want)
	}
	if after := l.snapshot(); !bytes.Equal(before, after) {
		t.Errorf("the log has what not all managers can read:\n%s", after)
	}
	awaitLevel(t, levels.Lowest, l)

	says(t, l, others[1], state.Level)
	awaitLevel(t, state.Level, all...)
	alike(t, all...)
	resp, err := l.ctl.ListNodes(testCtx(t), &shoalv1.ListNodesRequest{})
	if err != nil {
		t.Fatal(err)
	}
	for _, n := range resp.Nodes {
		if !n.Voter {
			t.Errorf("%s is not said to vote", n.Name)
		}
		if n.Level != state.Level || n.Build != fmt.Sprintf("v%d", state.Level) {
			t.Errorf("%v", n)
		}
	}

	// It does not go down again, and one that has less does not come in, as what
	// it would not understand is in the log from now on.
	says(t, l, others[1], levels.Lowest)
	for _, role := range []string{spec.RoleManager, spec.RoleWorker} {
		old := newNode(t, "old-"+role, role)
		old.node.Level = levels.Lowest
		old.start()
		_, err := old.joiner(l).JoinNode(testCtx(t), old.joinRequest())
		if !isRefusal(err, fmt.Sprintf("node old-%s can't join: the cluster is at feature level %d, and its shoal has level %d", role, state.Level, levels.Lowest)) {
			t.Errorf("an old %s joins: %v", role, err)
		}
	}
	for _, n := range all {
		n.stop()
	}
	for _, n := range all {
		n.start()
	}
	if l = leaderAmong(t, all); l.level() != state.Level {
		t.Errorf("after a restart level %d", l.level())
	}
}

// TestFirstLevel: a cluster is made at the level of its first manager, and what joins
// with the same is taken in.
func TestFirstLevel(t *testing.T) {
	t.Parallel()
	a := newNode(t, "node1", spec.RoleManager)
	a.node.Level, a.node.Build = state.Level, "v1"
	a.start()
	if _, err := a.mgr.Bootstrap(testCtx(t), testCluster, testTrust); err != nil {
		t.Fatal(err)
	}
	if a.level() != state.Level {
		t.Errorf("level %d", a.level())
	}
	w := newNode(t, "node2", spec.RoleWorker)
	w.start()
	req := w.joinRequest()
	req.Node.Level, req.Node.Build = 1<<30, strings.Repeat("x", 1000)
	resp, err := w.joiner(a).JoinNode(testCtx(t), req)
	if err != nil {
		t.Fatal(err)
	}
	if n := resp.Node; n.Level != nodes.MaxLevel || len(n.Build) != nodes.MaxBuild {
		t.Errorf("what a node says of its build is not bounded: %d, %d bytes", n.Level, len(n.Build))
	}
}
