package imagecheck

import (
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"slices"

	"connectrpc.com/connect"

	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/internal/api/client"
	"github.com/shoalnet/shoal/internal/api/rpc"
	"github.com/shoalnet/shoal/spec"
)

// Exposed returns the ports that an image exposes, like 80/tcp. The node pulls the image as it would for the task.
func Exposed(ctx context.Context, c *client.Client, node string, ct *shoalv1.Container) ([]string, error) {
	inspect := func() (out []string, err error) {
		resp, err := c.Node.ImageInspect(rpc.OnNode(ctx, node), &shoalv1.ImageInspectRequest{Image: ct.Image})
		if err != nil {
			return nil, err
		}
		var image struct {
			Config struct{ ExposedPorts map[string]struct{} }
		}
		if err := json.Unmarshal(resp.Config, &image); err != nil {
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
	stream, err := c.Node.ImagePull(rpc.OnNode(ctx, node), &shoalv1.ImagePullRequest{Image: ct.Image, Auth: ct.RegistryAuth})
	if err != nil {
		return nil, err
	}
	defer stream.Close()
	for stream.Receive() {
	}
	if err := stream.Err(); err != nil {
		return nil, c.Explain(err)
	}
	return inspect()
}
