package control

import (
	"testing"

	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/internal/diagnosis/cause"
	"github.com/shoalnet/shoal/internal/state"
	"github.com/shoalnet/shoal/spec"
)

// TestReportedCause checks that the leader takes a new node's report at every level, and keeps its cause from the
// level of causes on.
func TestReportedCause(t *testing.T) {
	t.Parallel()
	for level, want := range map[int]string{0: "", state.Level: cause.Idle} {
		n := newNode(t, "node1", spec.RoleManager)
		n.node.Level = level
		n.start()
		if _, err := n.mgr.Bootstrap(testCtx(t), testCluster, testTrust); err != nil {
			t.Fatal(err)
		}
		n.createService(svc("web", 1))
		n.awaitTasks(1, "")
		n.report(n.node.ID, func(*shoalv1.Task) *shoalv1.TaskStatus {
			return &shoalv1.TaskStatus{State: "running", Message: spec.Idle, Cause: &shoalv1.Cause{Code: cause.Idle}}
		})
		resp, err := n.ctl.ListTasks(testCtx(t), &shoalv1.ListTasksRequest{})
		if err != nil {
			t.Fatal(err)
		}
		if st := resp.Tasks[0].Status; st.Message != spec.Idle || st.GetCause().GetCode() != want {
			t.Errorf("level %d: the task has %v, want the code %q", n.level(), st, want)
		}
	}
}
