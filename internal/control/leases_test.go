package control

import (
	"errors"
	"slices"
	"testing"
	"time"

	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/internal/state"
	"github.com/shoalnet/shoal/spec"
)

// TestLeaseOverChangeOfLeader: a new leader knows nothing of the last renewal, so it waits a whole time itself.
func TestLeaseOverChangeOfLeader(t *testing.T) {
	t.Parallel()
	nodes := currentCluster(t)
	worker := currentNode(t, "worker")
	worker.node.Role = spec.RoleWorker
	worker.start()
	join(t, nodes[0], worker)
	db := svc("db", 1, "default")
	db.Spec.Constraints = []string{"node.role==worker"}
	db.Spec.Task.SingleWriter, db.Spec.Task.WriterLeaseMs = true, spec.MinWriterLease.Milliseconds()
	old := leaderAmong(t, nodes)
	old.createService(db)
	leases := func(n *simNode) (all []state.WriterLease) {
		n.mgr.fsm.read(func(s *state.State) { all, _ = s.Leases().All() })
		return all
	}
	eventually(t, "a lease", func() error {
		report := &shoalv1.ReportRequest{Node: worker.node.ID}
		_, err := old.as(worker.node.ID, spec.RoleWorker).Report(testCtx(t), report)
		if len(leases(old)) == 0 {
			return errors.Join(errors.New("none"), err)
		}
		return nil
	})
	lease := leases(old)[0]
	renew := func(n *simNode) (*shoalv1.RenewLeasesResponse, error) {
		req := &shoalv1.RenewLeasesRequest{Node: worker.node.ID, Running: []string{lease.Task}}
		return n.as(worker.node.ID, spec.RoleWorker).RenewLeases(testCtx(t), req)
	}
	time.Sleep(time.Second) // the lease must count from its renewal
	asked := time.Now()
	if resp, err := renew(old); err != nil || !slices.Equal(resp.GetGranted(), []string{lease.Task}) {
		t.Fatalf("renewal: %v, %v", resp, err)
	}
	old.stop()
	now := leaderAmong(t, without(nodes, old))
	remove := &shoalv1.RemoveNodeRequest{Ref: "worker", Force: true}
	if _, err := now.ctl.RemoveNode(testCtx(t), remove); err != nil {
		t.Fatal(err)
	}
	within(t, time.Minute, "the end of the lease", func() error {
		if len(leases(now)) > 0 {
			return errors.New("it lasts")
		}
		return nil
	})
	if took := time.Since(asked); took < lease.Length.ReplaceAfter() {
		t.Errorf("the lease has ended %s after its renewal", took)
	}

	// A leader without its majority renews nothing, also before it has noticed.
	without(without(nodes, old), now)[0].stop()
	if granted, err := now.mgr.service.RenewLeases(t.Context(), &shoalv1.RenewLeasesRequest{
		Node: worker.node.ID, Running: []string{lease.Task}}); err == nil {
		t.Errorf("a leader without a majority answers, and grants %v", granted)
	}
}
