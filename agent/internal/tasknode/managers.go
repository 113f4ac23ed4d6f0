package tasknode

import (
	"context"
	"fmt"
	"time"

	"connectrpc.com/connect"

	"github.com/shoalnet/shoal/agent/internal/runner"
	"github.com/shoalnet/shoal/api"
	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/spec"
)

// Blobs implements runner.Node.
func (n *Node) Blobs(ctx context.Context, ids []string) ([]spec.Blob, error) {
	ctx, cancel := context.WithTimeout(ctx, 5*time.Second)
	defer cancel()
	resp, err := n.cfg.Managers.TaskBlobs(ctx, &shoalv1.TaskBlobsRequest{Node: n.cfg.Self().NodeID, Ids: ids})
	switch connect.CodeOf(err) {
	case connect.CodeNotFound, connect.CodePermissionDenied:
		if err != nil {
			return nil, fmt.Errorf("secrets and configs: %w: %w", runner.ErrNotGiven, err)
		}
	}
	if err != nil {
		return nil, err
	}
	if len(resp.Blobs) != len(ids) {
		return nil, fmt.Errorf("received %d secrets and configs of %d", len(resp.Blobs), len(ids))
	}
	var out []spec.Blob
	for i, b := range resp.Blobs {
		if b.GetId() != ids[i] {
			return nil, fmt.Errorf("received secret or config %s instead of %s", b.GetId(), ids[i])
		}
		out = append(out, api.ToBlob(b))
	}
	return out, nil
}

// TemplateContext implements runner.Node.
func (n *Node) TemplateContext(t spec.Task) (spec.TemplateContext, error) {
	self := n.cfg.Self()
	node := spec.Node{ID: self.NodeID, Name: self.Name}
	if t.Service == "" {
		return spec.NewTemplateContext(spec.Service{}, node, t), nil
	}
	if s := n.cfg.Assignment().AllServices().Get(t.Service); s != nil {
		return spec.NewTemplateContext(*s, node, t), nil
	}
	return spec.TemplateContext{}, fmt.Errorf("can't expand the templates of task %s: this node doesn't know its service", t.Name)
}

// Service implements runner.Node.
func (n *Node) Service(id string) *spec.Service {
	return n.cfg.Assignment().AllServices().Get(id)
}

// Network implements runner.Node.
func (n *Node) Network(id string) (spec.Network, bool) {
	return n.cfg.Assignment().Plane().Network(id)
}

// Alone implements runner.Node.
func (n *Node) Alone(t spec.Task, end spec.TaskStatus) (time.Duration, bool) {
	return n.cfg.Reports.Alone(t, end)
}
