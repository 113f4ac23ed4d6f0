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
	"github.com/shoalnet/shoal/internal/control/internal/nodes"
	"github.com/shoalnet/shoal/internal/state"
	"github.com/shoalnet/shoal/spec"
)

func (n *simNode) level() int {
	level := 0
	n.mgr.fsm.read(func(s *state.State) { level = s.Level() })
	return level
}

// says reports of a node that its build has a level.
func says(t *testing.T, to, n *simNode, level int32) {
	t.Helper()
	_, err := to.as(n.node.ID, n.node.Role).Report(testCtx(t), &shoalv1.ReportRequest{Node: n.node.ID, ManagerReady: true,
		Addr: n.node.Addr.String(), ControlPort: int32(n.node.ControlPort), GossipPort: int32(n.node.GossipPort), Level: level, Build: fmt.Sprintf("v%d", level)})
	if err != nil {
		t.Fatalf("report of %s: %v", n.node.Name, err)
	}
}

// upgrade takes the cluster of the leader l, and its nodes, to this build's level.
func upgrade(t *testing.T, l *simNode, nodes ...*simNode) {
	t.Helper()
	eventually(t, "this build's level", func() error {
		level := l.level() // first, because the levels of nodes aren't stored at level 0
		for _, n := range nodes {
			says(t, l, n, state.Level)
		}
		if level != state.Level {
			return fmt.Errorf("level %d", level)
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
	first := &state.InitCluster{Cluster: testCluster, DefaultNetwork: spec.NewID(), Trust: testTrust}
	if _, err := n.mgr.Propose(testCtx(t), state.Command{InitCluster: first}); err != nil {
		t.Fatal(err)
	}
	if n.mgr.levels.raise(testCtx(t)); n.level() != 0 {
		t.Errorf("the level is %d, and the manager has 0", n.level())
	}
}

// TestFeatureLevel: the level is that of the manager that has least, it goes up when
// the last one has more, and until then nothing of it is in the log.
func TestFeatureLevel(t *testing.T) {
	t.Parallel()
	all := newCluster(t, 3) // of builds that know no levels
	l := leaderAmong(t, all)
	others := without(all, l)
	says(t, l, l, state.Level)
	says(t, l, others[0], state.Level)
	says(t, l, others[1], 0)

	// A new field is refused, by name of who is in the way, and is not logged.
	before := l.snapshot()
	n := l.node
	n.Level = 1
	_, err := l.mgr.Propose(testCtx(t), state.Command{UpsertNode: &state.UpsertNode{Node: n}})
	if want := fmt.Sprintf("upsert_node.node.level needs all managers at feature level 1, and the cluster is at level 0, as %s runs a version without levels, or has not said yet: upgrade shoal there", others[1].node.Name); !errors.Is(err, state.ErrLevel) || !strings.Contains(err.Error(), want) || connect.CodeOf(err) != connect.CodeFailedPrecondition {
		t.Errorf("%v\nwant %s", err, want)
	}
	if after := l.snapshot(); !bytes.Equal(before, after) || bytes.Contains(after, []byte(`"level"`)) || bytes.Contains(after, []byte(`"build"`)) {
		t.Errorf("the log has what not all managers can read:\n%s", after)
	}
	if l.level() != 0 {
		t.Fatalf("level %d while a manager has 0", l.level())
	}

	// The last one is upgraded.
	says(t, l, others[1], state.Level)
	eventually(t, "the cluster's level goes up", func() error {
		for _, n := range all {
			if n.level() != state.Level {
				return fmt.Errorf("%s has %d", n.node.Name, n.level())
			}
		}
		return nil
	})
	for _, n := range all {
		says(t, l, n, state.Level)
	}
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
	says(t, l, others[1], 0)
	for _, role := range []string{spec.RoleManager, spec.RoleWorker} {
		old := newNode(t, "old-"+role, role)
		old.start()
		_, err := old.joiner(l).JoinNode(testCtx(t), old.joinRequest())
		if err == nil || connect.CodeOf(err) != connect.CodeFailedPrecondition || !strings.Contains(err.Error(), fmt.Sprintf("node old-%s can't join: the cluster is at feature level %d, and its shoal has level 0: install a shoal of level %d or newer on it", role, state.Level, state.Level)) {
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
