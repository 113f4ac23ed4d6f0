package imagecheck

import (
	"context"
	"encoding/json"
	"maps"
	"slices"
	"time"

	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/internal/api/client"
	"github.com/shoalnet/shoal/internal/api/rpc"
)

// inspectTime bounds the wait for a node's answer about an image.
const inspectTime = 2 * time.Second

// VolumesOf returns the VOLUMEs of an image that a node has, sorted.
func VolumesOf(ctx context.Context, c *client.Client, node, image string) ([]string, error) {
	ctx, cancel := context.WithTimeout(ctx, inspectTime)
	defer cancel()
	resp, err := c.Node.ImageInspect(rpc.OnNode(ctx, node), &shoalv1.ImageInspectRequest{Image: image})
	if err != nil {
		return nil, err
	}
	var parsed struct {
		Config struct{ Volumes map[string]json.RawMessage }
	}
	err = json.Unmarshal(resp.GetConfig(), &parsed)
	return slices.Sorted(maps.Keys(parsed.Config.Volumes)), err
}
