package taskcmd

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"slices"

	"connectrpc.com/connect"

	"github.com/shoalnet/shoal/api"
	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/client"
	"github.com/shoalnet/shoal/cmd/shoal/internal/cli"
	"github.com/shoalnet/shoal/spec"
)

// exposed are the ports that --publish-all is of: those of the image, which its node must
// have for that, and of --expose, but for those that are published anyway.
func exposed(ctx context.Context, c *cli.Env, req *shoalv1.CreateTaskRequest, expose []string) ([]*shoalv1.Port, error) {
	if ct := req.Spec.Container; ct.GetImage() != "" {
		nodes, _, err := c.Nodes(ctx, req.Node)
		if err != nil {
			return nil, err
		}
		of, err := exposedBy(ctx, c, nodes[0].Id, ct)
		if err != nil {
			return nil, err
		}
		expose = append(of, expose...)
	}
	all, err := client.ParsePublishes(expose, spec.PortHost)
	if err != nil {
		return nil, err
	}
	slices.SortFunc(all, func(a, b spec.Port) int {
		return cmp.Or(cmp.Compare(a.Target, b.Target), cmp.Compare(a.Protocol, b.Protocol))
	})
	var out []*shoalv1.Port
	for _, p := range api.Ports(slices.Compact(all)) {
		if !slices.ContainsFunc(req.Ports, func(o *shoalv1.Port) bool { return o.Target == p.Target && o.Protocol == p.Protocol }) {
			out = append(out, p)
		}
	}
	return out, nil
}

// exposedBy are the ports that an image says it serves. It is fetched as the task would have
// it fetched.
func exposedBy(ctx context.Context, c *cli.Env, node string, ct *shoalv1.Container) ([]string, error) {
	inspect := func() (out []string, err error) {
		resp, err := c.Node().ImageInspect(ctx, client.ForNode(&shoalv1.ImageInspectRequest{Image: ct.Image}, node))
		if err != nil {
			return nil, err
		}
		var image struct {
			Config struct{ ExposedPorts map[string]struct{} }
		}
		if err := json.Unmarshal(resp.Msg.Config, &image); err != nil {
			return nil, fmt.Errorf("configuration of image %s: %w", ct.Image, err)
		}
		return slices.Sorted(maps.Keys(image.Config.ExposedPorts)), nil
	}
	if ct.Pull != spec.PullAlways {
		out, err := inspect()
		if connect.CodeOf(err) != connect.CodeNotFound || ct.Pull == spec.PullNever {
			return out, err
		}
	}
	stream, err := c.Node().ImagePull(ctx, client.ForNode(&shoalv1.ImagePullRequest{Image: ct.Image, Auth: ct.RegistryAuth}, node))
	if err != nil {
		return nil, err
	}
	defer stream.Close()
	for stream.Receive() {
	}
	if err := stream.Err(); err != nil {
		return nil, c.API().Explain(err)
	}
	return inspect()
}
