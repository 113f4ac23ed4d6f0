package imagecmd

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/cmd/shoal/internal/cli"
	"github.com/shoalnet/shoal/spec"
)

// spread is what 'image load --all-nodes' needs to know before it reads anything.
type spread struct {
	self  string // node ID
	nodes []*shoalv1.NodeInfo
	down  []string
}

// spreadTo finds the nodes besides this one that can run what it runs.
func spreadTo(ctx context.Context, c *cli.Env) (*spread, error) {
	info, err := c.Local().Info(ctx, &shoalv1.InfoRequest{})
	if err != nil {
		return nil, err
	}
	me := info.Node
	if me.GetId() == "" {
		return nil, errors.New("--all-nodes: this node is in no cluster: run 'shoal init' or 'shoal join'")
	}
	if me.Role != spec.RoleManager {
		return nil, errors.New("--all-nodes: this node is a worker: run the command on a manager")
	}
	all, _, err := c.Nodes(ctx)
	if err != nil {
		return nil, err
	}
	s := &spread{self: me.Id}
	for _, n := range all {
		if n.Id == me.Id {
			me = n
		}
	}
	for _, n := range all {
		switch {
		case n.Id == s.self:
		case n.Status != spec.NodeReady:
			s.down = append(s.down, n.Name)
		case !n.Containers:
			fmt.Fprintf(c.Err, "%s: skipped, because it runs no containers\n", n.Name)
		case n.Platform != me.Platform:
			fmt.Fprintf(c.Err, "%s: skipped, because its platform is %s, not %s: load an image for it with --node %s\n", n.Name, n.Platform, me.Platform, n.Name)
		default:
			s.nodes = append(s.nodes, n)
		}
	}
	return s, nil
}

// spreadImages has the other nodes take images that this one has.
func spreadImages(ctx context.Context, c *cli.Env, s *spread, images []string, quiet bool) error {
	live := c.ErrIsTerminal() && !quiet
	var failed []string
	for _, image := range images {
		said := map[string]string{} // by node, while it takes the image
		errs, err := c.API().SpreadImage(ctx, s.self, image, s.nodes, func(node, progress string) {
			if said[node] = progress; progress == "" {
				delete(said, node)
			}
			if live {
				c.Overwrite("")
			}
			if progress == "" && !quiet {
				fmt.Fprintf(c.Err, "%s: loaded %s\n", node, image)
			}
			if live && len(said) > 0 {
				var line []string
				for n, p := range said {
					line = append(line, n+": "+strings.TrimPrefix(p, "loading "+image+": "))
				}
				slices.Sort(line)
				fmt.Fprint(c.Err, cli.Clip(strings.Join(line, ", "), 79))
			}
		})
		if live {
			c.Overwrite("")
		}
		if err != nil {
			return err
		}
		for _, e := range errs {
			failed = append(failed, fmt.Sprintf("%s is not on %s", image, e))
		}
	}
	for _, n := range s.down {
		failed = append(failed, fmt.Sprintf("node %s is down", n))
	}
	if len(failed) > 0 {
		return fmt.Errorf("not all nodes have the image: %s: run the command again when they are back; nodes take only what they lack", strings.Join(failed, "; "))
	}
	return nil
}
