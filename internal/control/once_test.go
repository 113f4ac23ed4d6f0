package control

import (
	"context"
	"net/http"
	"net/http/httptest"
	"sync/atomic"
	"testing"

	"google.golang.org/protobuf/proto"

	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/internal/api/rpc"
	"github.com/shoalnet/shoal/internal/peer"
	"github.com/shoalnet/shoal/internal/state"
	"github.com/shoalnet/shoal/spec"
)

// A try sends a request with an ID.
type try func(n *simNode, id string) (proto.Message, error)

func tryOf[Q, A any](call func(rpc.ControlClient, context.Context, *Q) (*A, error), msg *Q) try {
	return func(n *simNode, id string) (proto.Message, error) {
		resp, err := call(n.ctl, rpc.WithHeader(testCtx(n.t), peer.OnceHeader, id), msg)
		if err != nil {
			return nil, err
		}
		return any(resp).(proto.Message), nil
	}
}

// currentCluster starts three managers at the newest level.
func currentCluster(t *testing.T) []*simNode {
	all := []*simNode{firstManager(t)}
	for _, name := range []string{"node2", "node3"} {
		n := currentNode(t, name)
		n.start()
		join(t, all[0], n)
		eventually(t, name+" votes", votingAt(n))
		all = append(all, n)
	}
	return all
}

// TestRepetitionGetsFirstAnswer: a day's changes are all sent again, to another leader that has started from a snapshot.
func TestRepetitionGetsFirstAnswer(t *testing.T) {
	t.Parallel()
	type api = rpc.ControlClient
	nodes := currentCluster(t)
	worker := currentNode(t, "worker")
	worker.node.Role = spec.RoleWorker
	worker.start()
	join(t, nodes[0], worker)
	config := func(data string) *shoalv1.Blob {
		return &shoalv1.Blob{Kind: "secret", Name: "site", Data: []byte(data)}
	}
	label := func(value string) try {
		return tryOf(api.UpdateNode, &shoalv1.UpdateNodeRequest{Ref: "worker", SetLabels: map[string]string{"a": value}})
	}
	scale := func(n int32) try {
		return tryOf(api.UpdateService, &shoalv1.UpdateServiceRequest{Ref: "web", Replicas: &n})
	}
	web := svc("web", 0, "default")
	web.Spec.Constraints = []string{"node.labels.nowhere==1"}
	changes := []try{
		tryOf(api.CreateService, web), scale(1), scale(0),
		label("1"), label("2"),
		tryOf(api.UpdateNode, &shoalv1.UpdateNodeRequest{Ref: "worker", Name: new("old")}),
		tryOf(api.RemoveNode, &shoalv1.RemoveNodeRequest{Ref: "old", Force: true}),
		tryOf(api.CreateBlob, &shoalv1.CreateBlobRequest{Blob: config("1")}),
		tryOf(api.ReplaceBlob, &shoalv1.ReplaceBlobRequest{Blob: config("2")}),
		tryOf(api.UpdateBlob, &shoalv1.UpdateBlobRequest{Kind: "secret", Ref: "site", Data: []byte("2"),
			Labels: map[string]string{"a": "b"}}),
		tryOf(api.ReplaceBlob, &shoalv1.ReplaceBlobRequest{Blob: config("3")}),
		tryOf(api.RotateToken, &shoalv1.RotateTokenRequest{Role: spec.RoleWorker}),
		tryOf(api.RotateToken, &shoalv1.RotateTokenRequest{Role: spec.RoleWorker}),
		tryOf(api.CreateUser, &shoalv1.CreateUserRequest{User: &shoalv1.User{Name: "ann", Role: spec.RoleView}}),
		tryOf(api.UpdateUser, &shoalv1.UpdateUserRequest{Ref: "ann", Invite: true}),
		tryOf(api.RemoveUser, &shoalv1.RemoveUserRequest{Ref: "ann"}),
		func(n *simNode, id string) (proto.Message, error) {
			answer, err := tryOf(api.RemoveService, &shoalv1.RemoveServiceRequest{Ref: "web"})(n, id)
			if removed, ok := answer.(*shoalv1.RemoveServiceResponse); ok {
				removed.Behind = nil // each try names the nodes that are behind at its own time
			}
			return answer, err
		},
	}
	old := leaderAmong(t, nodes)
	caller := without(nodes, old)[0] // an ID counts only for the same actor
	var answers []proto.Message
	for i, change := range changes {
		answer, err := change(caller, string(rune('a'+i)))
		if err != nil {
			t.Fatalf("change %d: %v", i, err)
		}
		answers = append(answers, answer)
	}
	alike(t, nodes...)
	for _, n := range without(nodes, old) {
		n.compact()
		n.stop()
		n.start()
	}
	old.stop()
	now := leaderAmong(t, without(nodes, old))
	audited := func() (n int) {
		now.mgr.fsm.read(func(s *state.State) { n = len(s.Audit()) + len(s.Services()) + len(s.Users()) })
		return n
	}
	before := audited()
	for i, change := range changes {
		if answer, err := change(caller, string(rune('a'+i))); err != nil || !proto.Equal(answer, answers[i]) {
			t.Errorf("change %d: the repetition gets %v, %v\nand the first try got %v", i, answer, err, answers[i])
		}
	}
	if after := audited(); after != before {
		t.Errorf("the repetitions have added %d objects or audit entries", after-before)
	}
}

// TestOlderClientLosesLeader: a client sends no ID, the leader's answer is lost, and another user is quicker than the
// node's second try.
func TestOlderClientLosesLeader(t *testing.T) {
	t.Parallel()
	m := firstManager(t)
	var lost atomic.Bool
	var self string
	self = fakeManager(t, func() string { return self }, func(w http.ResponseWriter, r *http.Request) {
		if lost.Swap(true) {
			m.mgr.Handler().ServeHTTP(w, r)
			return
		}
		m.mgr.Handler().ServeHTTP(httptest.NewRecorder(), r)
		other := &state.UpdateNode{Ref: "node1", SetLabels: map[string]string{"by": "other"}}
		if _, err := m.mgr.Propose(testCtx(t), state.Command{UpdateNode: other}); err != nil {
			t.Error(err)
		}
		panic(http.ErrAbortHandler)
	})
	n := currentNode(t, "asker") // a manager that knows the level, and no leader
	n.start()
	n.sees = []string{self}
	n.mgr.fsm.mu.Lock()
	n.mgr.fsm.st, _ = state.Restore(m.snapshot())
	n.mgr.fsm.mu.Unlock()
	req := &shoalv1.UpdateNodeRequest{Ref: "node1", SetLabels: map[string]string{"by": "me"}}
	resp, err := n.ctl.UpdateNode(testCtx(t), req)
	if err != nil || resp.GetNode().GetLabels()["by"] != "me" {
		t.Fatalf("got %v, %v", resp, err)
	}
	m.mgr.fsm.read(func(s *state.State) {
		if node, _ := s.Node("node1"); node.Labels["by"] != "other" {
			t.Errorf("the second try has overwritten the other user's label: %v", node.Labels)
		}
	})
}
