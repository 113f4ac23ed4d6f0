package control

import (
	"testing"

	"github.com/shoalnet/shoal/internal/state"
	"github.com/shoalnet/shoal/spec"
)

// TestLoginChanged wants a follower to tell of users, of the leader and of its own end.
func TestLoginChanged(t *testing.T) {
	nodes := newCluster(t, 3)
	l := leaderAmong(t, nodes)
	f := without(nodes, l)[0]
	m := f.mgr
	rings := func(what string, do func() error) {
		t.Helper()
		changed, running := m.LoginChanged()
		if err := do(); err != nil || !running {
			t.Fatalf("%s: running %t, %v", what, running, err)
		}
		select {
		case <-changed:
		case <-testCtx(t).Done():
			t.Fatalf("%s: the follower doesn't tell", what)
		}
	}
	for _, c := range []state.ChangeUser{
		{Create: &spec.User{ID: spec.NewID(), Name: "ann", Role: spec.RoleAdmin}},
		{Ref: "ann", Rights: &spec.User{Role: spec.RoleView}},
		{Ref: "ann", Remove: true},
	} {
		rings("a user changes", func() error {
			_, err := l.mgr.Propose(testCtx(t), state.Command{ChangeUser: &c})
			return err
		})
	}
	rings("the leader stops", func() error { l.stop(); return nil })
	rings("the follower stops", func() error { f.stop(); return nil })
	if _, running := m.LoginChanged(); running {
		t.Error("a manager runs after its end")
	}
}
