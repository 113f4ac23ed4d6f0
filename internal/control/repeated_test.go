package control

import (
	"net/http"
	"net/http/httptest"
	"sync/atomic"
	"testing"

	"connectrpc.com/connect"

	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/internal/state"
	"github.com/shoalnet/shoal/spec"
)

// TestRepeatedCreationRevivesNothing: the answer to a creation is lost, and somebody removes the object
// before the call is repeated. The call succeeds, and the object stays removed.
func TestRepeatedCreationRevivesNothing(t *testing.T) {
	t.Parallel()
	m := firstManager(t)
	for kind, c := range map[string]struct {
		create func(*simNode) error
		remove state.Command
	}{
		"network": {func(n *simNode) error { return createNetwork(n, "app") },
			state.Command{RemoveNetwork: &state.RemoveNetwork{Ref: "app"}}},
		"service": {func(n *simNode) error {
			_, err := n.ctl.CreateService(testCtx(t), svc("web", 0, "default"))
			return err
		}, state.Command{RemoveService: &state.RemoveService{Ref: "web"}}},
		"secret": {func(n *simNode) error {
			b := &shoalv1.Blob{Kind: string(spec.KindSecret), Name: "key", Data: []byte("x")}
			_, err := n.ctl.CreateBlob(testCtx(t), &shoalv1.CreateBlobRequest{Blob: b})
			return err
		}, state.Command{RemoveBlob: &state.RemoveBlob{Kind: spec.KindSecret, Ref: "key"}}},
		"task": {func(n *simNode) error {
			_, err := n.ctl.CreateTask(testCtx(t), &shoalv1.CreateTaskRequest{
				Name: "c1", Node: m.node.ID, Later: true, Spec: &shoalv1.TaskSpec{Command: []string{"sleep"}}})
			return err
		}, state.Command{StopTask: &state.StopTask{Ref: "c1", Remove: true}}},
	} {
		var lost atomic.Bool
		var self string
		self = fakeManager(t, func() string { return self }, func(w http.ResponseWriter, r *http.Request) {
			if lost.Swap(true) {
				m.mgr.Handler().ServeHTTP(w, r)
				return
			}
			m.mgr.Handler().ServeHTTP(httptest.NewRecorder(), r)
			if _, err := m.mgr.Propose(testCtx(t), c.remove); err != nil {
				t.Errorf("remove the %s: %v", kind, err)
			}
			panic(http.ErrAbortHandler)
		})
		n := newAsker(t)
		n.start()
		n.sees = []string{self}
		if err := c.create(n); err != nil {
			t.Errorf("create a %s: %v", kind, err)
		}
		if _, err := m.mgr.Propose(testCtx(t), c.remove); connect.CodeOf(err) != connect.CodeNotFound {
			t.Errorf("the removed %s is back: removing it again returns %v", kind, err)
		}
	}
}

// TestCreationWithUsedID: a call that is no repetition creates its object, even with the ID of a removed one.
func TestCreationWithUsedID(t *testing.T) {
	t.Parallel()
	m := firstManager(t)
	create := &shoalv1.CreateNetworkRequest{Id: spec.NewID(), Name: "app"}
	for range 2 {
		if _, err := m.ctl.CreateNetwork(testCtx(t), create); err != nil {
			t.Fatal(err)
		}
		remove := &shoalv1.RemoveNetworkRequest{Ref: "app"}
		if _, err := m.ctl.RemoveNetwork(testCtx(t), remove); err != nil {
			t.Fatal(err)
		}
	}
}
