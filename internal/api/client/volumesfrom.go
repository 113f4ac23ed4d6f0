package client

import (
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strings"

	"connectrpc.com/connect"

	"github.com/shoalnet/shoal/api"
	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/internal/api/rpc"
	"github.com/shoalnet/shoal/spec"
)

// VolumesFrom adds the volumes and bind mounts of other containers to a task that is to be created, as
// docker run --volumes-from does. Each of the others is TASK[:ro]. The task's own mounts come first. Volumes
// are directories of a node, so the task runs on the node of the others.
func (c *Client) VolumesFrom(ctx context.Context, req *shoalv1.CreateTaskRequest, others []string) error {
	own := api.ToContainer(req.Spec.GetContainer())
	for _, ref := range others {
		name, mode, _ := strings.Cut(ref, ":")
		if name == "" || mode != "" && mode != "ro" && mode != "rw" {
			return connect.NewError(connect.CodeInvalidArgument, fmt.Errorf("--volumes-from %q: want TASK, TASK:ro or TASK:rw", ref))
		}
		if own.Image == "" {
			return connect.NewError(connect.CodeInvalidArgument, fmt.Errorf("--volumes-from %s needs an image: a program of the node has the node's own file system", ref))
		}
		t, err := c.Task(ctx, name)
		if err != nil {
			return fmt.Errorf("--volumes-from %s: %w", ref, err)
		}
		if t.Node == "" {
			return connect.NewError(connect.CodeFailedPrecondition, fmt.Errorf("--volumes-from %s: task %s is not assigned to a node yet", ref, t.Name))
		}
		if err := c.onNode(ctx, req, t); err != nil {
			return fmt.Errorf("--volumes-from %s: %w", ref, err)
		}
		mounts, err := c.mountsOf(ctx, t)
		if err != nil {
			return fmt.Errorf("--volumes-from %s: %w", ref, err)
		}
		for _, m := range mounts {
			if !slices.ContainsFunc(own.Mounts, func(o spec.Mount) bool { return o.At(m.Target) }) {
				m.ReadOnly = m.ReadOnly || mode == "ro"
				own.Mounts = append(own.Mounts, m)
			}
		}
	}
	if len(others) > 0 {
		req.Spec.Container.Mounts = api.Container(own).Mounts
	}
	return nil
}

// onNode has a task run on the node of another.
func (c *Client) onNode(ctx context.Context, req *shoalv1.CreateTaskRequest, other *shoalv1.Task) error {
	if req.Node == "" || req.Node == other.Node {
		req.Node = other.Node
		return nil
	}
	nodes, _, err := c.Nodes(ctx, req.Node)
	if err != nil {
		return err
	}
	if !slices.ContainsFunc(nodes, func(n *shoalv1.NodeInfo) bool { return n.Id == other.Node }) {
		return connect.NewError(connect.CodeInvalidArgument, fmt.Errorf("task %s is on another node, and its volumes are there: run the new task on that node with --node", other.Name))
	}
	return nil
}

// mountsOf lists the volumes and bind mounts of a container, its image's volumes included.
func (c *Client) mountsOf(ctx context.Context, t *shoalv1.Task) ([]spec.Mount, error) {
	of := api.ToContainer(t.Spec.GetContainer())
	if of.Image == "" {
		return nil, connect.NewError(connect.CodeInvalidArgument, fmt.Errorf("task %s is a program of the node, which has no volumes", t.Name))
	}
	resp, err := c.Node.ImageInspect(rpc.OnNode(ctx, t.Node), &shoalv1.ImageInspectRequest{Image: of.Image})
	if err != nil {
		return nil, fmt.Errorf("volumes of its image: %w", err)
	}
	var image struct {
		Config struct{ Volumes map[string]struct{} }
	}
	if err := json.Unmarshal(resp.Config, &image); err != nil {
		return nil, fmt.Errorf("configuration of image %s: %w", of.Image, err)
	}
	task, err := api.ToTask(t)
	if err != nil {
		return nil, err
	}
	listed, err := c.Node.VolumeList(rpc.OnNode(ctx, t.Node), &shoalv1.VolumeListRequest{})
	if err != nil {
		return nil, fmt.Errorf("volumes of its node: %w", err)
	}
	of.Mounts = task.Spec.MountsWith(slices.Collect(maps.Keys(image.Config.Volumes)), task.Inherited, func(m spec.Mount) bool {
		return slices.ContainsFunc(listed.GetVolumes(), func(v *shoalv1.Volume) bool { return v.GetName() == m.VolumeName(t.Id) })
	})
	out := slices.DeleteFunc(of.Mounts, func(m spec.Mount) bool { return m.Type != spec.MountVolume && m.Type != spec.MountBind })
	for i, m := range out {
		if m.Type == spec.MountVolume {
			out[i].Source = m.VolumeName(t.Id)
		}
	}
	slices.SortFunc(out, func(a, b spec.Mount) int { return strings.Compare(a.Target, b.Target) })
	return out, nil
}
