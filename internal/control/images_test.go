package control

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"connectrpc.com/connect"

	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/internal/state"
	"github.com/shoalnet/shoal/spec"
)

// TestImagePermits: a worker is permitted to read the images of its own tasks, those that
// were pulled with a login only if its task has one, and a permit is good for nothing else.
func TestImagePermits(t *testing.T) {
	n := newCluster(t, 1)[0]
	w := newNode(t, "node2", spec.RoleWorker)
	w.start()
	join(t, n, w)
	ctx := testCtx(t)
	c := n.as(w.node.ID, spec.RoleWorker)
	if _, err := c.Report(ctx, &shoalv1.ReportRequest{Node: w.node.ID, Addr: "127.0.0.1", ControlPort: 2377, GossipPort: 7946, Containers: true, Level: state.Level}); err != nil {
		t.Fatal(err)
	}
	n.mgr.service.Holds(&shoalv1.ReportRequest{Node: n.node.ID, ImagesSum: 1, Images: []*shoalv1.HeldImage{{Name: "docker.io/library/web:1", Digest: digestA}, {Name: "docker.io/library/other:1", Digest: digestB}}})
	for _, auth := range []string{"", "e30="} {
		req := svc("web"+strings.ToLower(strings.TrimSuffix(auth, "=")), 1)
		req.Spec.Task.Command, req.Spec.Task.Container = nil, &shoalv1.Container{Image: "web:1", RegistryAuth: auth}
		req.Spec.Constraints = []string{"node.name==node2"}
		n.createService(req)
		eventually(t, "a task on node2", func() error {
			resp, err := n.ctl.ListTasks(ctx, &shoalv1.ListTasksRequest{Node: w.node.ID, Service: req.Spec.Name})
			if err == nil && len(resp.Tasks) != 1 {
				err = fmt.Errorf("%d tasks", len(resp.Tasks))
			}
			return err
		})
		found, err := c.FindImage(ctx, &shoalv1.FindImageRequest{Node: w.node.ID, Image: "web:1"})
		if err != nil {
			t.Fatal(err)
		}
		if found.Digest != digestA || !slices.Equal(found.Nodes, []string{n.node.ID}) {
			t.Errorf("found %v", found)
		}
		var nodes []spec.Node
		n.mgr.fsm.read(func(s *state.State) { nodes = s.Nodes() })
		right := ImagePermit{Reader: w.node.ID, Digest: digestA, Login: auth != ""}
		for p, want := range map[ImagePermit]bool{
			right: true,
			{Reader: n.node.ID, Digest: digestA, Login: right.Login}:  false,
			{Reader: w.node.ID, Digest: digestB, Login: right.Login}:  false,
			{Reader: w.node.ID, Digest: digestA, Login: !right.Login}: false,
		} {
			if got := p.SignedBy(nodes, found.Permit); got != want {
				t.Errorf("login %q: the permit holds for %+v: %v, want %v", auth, p, got, want)
			}
		}
		for _, m := range nodes {
			if m.ID == n.node.ID && right.SignedBy([]spec.Node{{ID: m.ID, Role: spec.RoleWorker, PublicKey: m.PublicKey}}, found.Permit) {
				t.Error("a worker's signature is good")
			}
		}
		for what, r := range map[string]*shoalv1.FindImageRequest{
			"an image of no task of its": {Node: w.node.ID, Image: "other:1"},
			"a permit for another node":  {Node: w.node.ID, Image: "web:1", Reader: n.node.ID},
			"another node's question":    {Node: n.node.ID, Image: "web:1"},
		} {
			if _, err := c.FindImage(ctx, r); connect.CodeOf(err) != connect.CodePermissionDenied {
				t.Errorf("%s: %v", what, err)
			}
		}
		if _, err := n.ctl.RemoveService(ctx, &shoalv1.RemoveServiceRequest{Ref: req.Spec.Name}); err != nil {
			t.Error(err)
		}
	}
}

const (
	digestA = "sha256:aaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaa"
	digestB = "sha256:bbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbb"
)
