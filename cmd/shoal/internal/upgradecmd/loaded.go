package upgradecmd

import (
	"context"
	"strings"

	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/cmd/shoal/internal/cli"
	"github.com/shoalnet/shoal/spec"
)

// loadedImages returns the digests of the services' tags that were loaded into a manager. node is the ID of the agent's node.
// It leaves out the tags about which the managers don't answer this user.
func loadedImages(ctx context.Context, c *cli.Env, node string, services []spec.Service) map[string]string {
	out := map[string]string{}
	for i := range services {
		tag, _, pinned := strings.Cut(services[i].Spec.Task.Image, "@")
		if _, asked := out[tag]; asked || !pinned {
			continue
		}
		out[tag] = ""
		found, err := c.Control().FindImage(ctx, &shoalv1.FindImageRequest{Node: node, Image: tag})
		if err == nil && found.GetPulledMs() == 0 {
			out[tag] = found.GetDigest()
		}
	}
	return out
}
