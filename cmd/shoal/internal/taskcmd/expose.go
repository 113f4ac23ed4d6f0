package taskcmd

import (
	"cmp"
	"context"
	"slices"

	"github.com/shoalnet/shoal/api"
	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/cmd/shoal/internal/cli"
	"github.com/shoalnet/shoal/internal/api/client"
	"github.com/shoalnet/shoal/internal/feature/images/imagecheck"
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
		of, err := imagecheck.Exposed(ctx, c.API(), nodes[0].Id, ct)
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
