package control

import (
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"net"
	"strings"
	"testing"
	"time"

	"connectrpc.com/connect"
	"github.com/hashicorp/raft"
	"google.golang.org/protobuf/proto"

	"github.com/shoalnet/shoal/api"
	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/internal/api/rpc"
	"github.com/shoalnet/shoal/internal/state"
	"github.com/shoalnet/shoal/internal/testkit/slowtest"
	"github.com/shoalnet/shoal/spec"
)

const mbit = 1_000_000 / 8 // bytes a second

// currentNode makes a manager of this feature level that is not started.
func currentNode(t *testing.T, name string) *simNode {
	n := newNode(t, name, spec.RoleManager)
	n.node.Level, n.node.Build = state.Level, "v1"
	n.tune.Heartbeat, n.tune.Election = 2*time.Second, 2*time.Second // large entries, on a busy machine
	return n
}

// firstManager starts a cluster of one manager of this feature level.
func firstManager(t *testing.T) *simNode {
	t.Helper()
	n := currentNode(t, "node1")
	n.start()
	if _, err := n.mgr.Bootstrap(testCtx(t), testCluster, testTrust); err != nil {
		t.Fatal(err)
	}
	return n
}

func votingAt(n *simNode) func() error {
	return func() error {
		if !n.mgr.IsVoter() {
			return fmt.Errorf("%s has %d entries and no vote", n.node.Name, n.mgr.raft.LastIndex())
		}
		return nil
	}
}

// fill creates so many configs of 1,000 KB, of bytes that no compression makes less.
func fill(t *testing.T, n *simNode, from, to int) {
	t.Helper()
	for i := from; i < to; i++ {
		data := make([]byte, 1000<<10)
		_, _ = rand.Read(data)
		eventually(t, fmt.Sprintf("config %d", i), func() error {
			_, err := n.ctl.CreateBlob(testCtx(t), &shoalv1.CreateBlobRequest{Blob: &shoalv1.Blob{Kind: string(spec.KindConfig), Name: fmt.Sprintf("config%d", i), Data: data}})
			if connect.CodeOf(err) == connect.CodeAlreadyExists { // by the try before, of which nobody knew
				return nil
			}
			return err
		})
	}
}

// TestCatchUp: a manager that was away gets 12 configs of 1,000 KB at 40 Mbit/s, which
// takes as long as 30 at 100 Mbit/s, and longer than one request of raft's may.
func TestCatchUp(t *testing.T) {
	slowtest.Skip(t)
	t.Parallel()
	a := firstManager(t)
	b, c := currentNode(t, "node2"), currentNode(t, "node3")
	c.link = newSlowLink(t, 40*mbit, 5*time.Millisecond)
	for _, n := range []*simNode{b, c} {
		n.start()
		join(t, a, n)
		eventually(t, n.node.Name+" votes", votingAt(n))
	}
	c.stop()
	fill(t, a, 0, 12)
	c.start()
	began := time.Now()
	within(t, 3*time.Minute, "the manager that was away has the log", func() error {
		if got, want := c.mgr.raft.LastIndex(), a.mgr.raft.LastIndex(); got != want {
			return fmt.Errorf("entry %d of %d", got, want)
		}
		return nil
	})
	t.Logf("caught up in %s", time.Since(began))
}

// TestLearner: a second manager that joins over a slow network gets the log before its
// vote counts, and commands are answered meanwhile.
func TestLearner(t *testing.T) {
	t.Parallel()
	a := firstManager(t)
	fill(t, a, 0, 3)
	list := &shoalv1.ListBlobsRequest{Kind: string(spec.KindConfig)}
	if got, err := a.ctl.ListBlobs(rpc.WithHeader(testCtx(t), api.WithoutDataHeader, "1"), list); err != nil || len(got.Blobs) != 3 || proto.Size(got) > 1000 {
		t.Errorf("a list without data: %d bytes, %v", proto.Size(got), err)
	}
	b := currentNode(t, "node2")
	b.link = newSlowLink(t, 10*mbit, 20*time.Millisecond)
	b.start()
	join(t, a, b)
	eventually(t, "the new manager is brought up to date", func() error {
		if b.mgr.raft.LastIndex() == 0 {
			return errors.New("it has got nothing yet")
		}
		return nil
	})
	_, err := a.ctl.RemoveNode(testCtx(t), &shoalv1.RemoveNodeRequest{Ref: a.node.Name, Force: true})
	if connect.CodeOf(err) != connect.CodeFailedPrecondition || !strings.Contains(err.Error(), "node2 takes over once it has the managers' log") {
		t.Errorf("the only manager with a vote is removed: %v", err)
	}
	resp, err := a.ctl.ListNodes(testCtx(t), &shoalv1.ListNodesRequest{Refs: []string{"node2"}})
	if err != nil {
		t.Fatal(err)
	}
	if n := resp.Nodes[0]; n.Voter || !strings.Contains(n.Message, "receiving the managers' log: entry ") {
		t.Errorf("node ls says of it: voter %t, %q", n.Voter, n.Message)
	}
	for i := range 3 {
		began := time.Now()
		if err := createNetwork(a, fmt.Sprintf("net%d", i)); err != nil {
			t.Fatal(err)
		}
		if b.mgr.IsVoter() {
			t.Fatal("it has a vote before it has the log")
		}
		t.Logf("a network was created in %s", time.Since(began))
	}
	within(t, 3*time.Minute, "the new manager votes", votingAt(b))
	if got, want := b.mgr.raft.LastIndex(), a.mgr.raft.LastIndex(); got+1 < want {
		t.Errorf("it votes with entry %d of %d", got, want)
	}
	alike(t, a, b)
}

// TestLearnerGetsSnapshot: a new manager gets what is in no log any more over a slow
// network, too.
func TestLearnerGetsSnapshot(t *testing.T) {
	t.Parallel()
	a := firstManager(t)
	fill(t, a, 0, 3)
	err := a.mgr.trans.timers.Reload(a.mgr.raft, func(c *raft.ReloadableConfig) { c.TrailingLogs = 1 })
	if err := errors.Join(err, a.mgr.raft.Snapshot().Error()); err != nil {
		t.Fatal(err)
	}
	b := currentNode(t, "node2")
	b.link = newSlowLink(t, 10*mbit, 20*time.Millisecond)
	b.start()
	join(t, a, b)
	eventually(t, "node ls tells of the snapshot", func() error {
		resp, err := a.ctl.ListNodes(testCtx(t), &shoalv1.ListNodesRequest{Refs: []string{"node2"}})
		if err == nil && !strings.Contains(resp.Nodes[0].Message, "receiving the managers' state: ") {
			err = fmt.Errorf("it says %q", resp.Nodes[0].Message)
		}
		return err
	})
	if err := createNetwork(a, "meanwhile"); err != nil {
		t.Fatal(err)
	}
	if b.mgr.IsVoter() {
		t.Error("it has a vote before it has the state")
	}
	within(t, 3*time.Minute, "the new manager votes", votingAt(b))
	alike(t, a, b)
}

// TestSnapshotStops: a follower does not wait for ever for the rest of a snapshot.
func TestSnapshotStops(t *testing.T) {
	t.Parallel()
	r, w := io.Pipe()
	s := &steady{r, func() { w.CloseWithError(net.ErrClosed) }}
	go func() { _, _ = w.Write([]byte("some")) }()
	b, err := io.ReadAll(s)
	if string(b) != "some" || !errors.Is(err, net.ErrClosed) || !strings.Contains(err.Error(), "the leader sent no part") {
		t.Errorf("%q, %v", b, err)
	}
}
