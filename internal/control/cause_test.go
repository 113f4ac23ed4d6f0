package control

import (
	"testing"

	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/internal/diagnosis/cause"
	"github.com/shoalnet/shoal/spec"
)

func TestReportedCause(t *testing.T) {
	t.Parallel()
	n := newCluster(t, 1)[0]
	n.createService(svc("web", 1))
	n.awaitTasks(1, "")
	n.report(n.node.ID, func(*shoalv1.Task) *shoalv1.TaskStatus {
		return &shoalv1.TaskStatus{State: "running", Message: spec.Idle, Cause: &shoalv1.Cause{Code: cause.Idle}}
	})
	resp, err := n.ctl.ListTasks(testCtx(t), &shoalv1.ListTasksRequest{})
	if err != nil {
		t.Fatal(err)
	}
	if st := resp.Tasks[0].Status; st.Message != spec.Idle || st.GetCause().GetCode() != cause.Idle {
		t.Errorf("the task has %v, want the code %q", st, cause.Idle)
	}
}
