package imagecheck

import (
	"context"
	"errors"
	"fmt"
	"slices"

	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/internal/api/client"
	"github.com/shoalnet/shoal/spec"
)

// rescueTries is to how many nodes Rescue offers an image before it gives up.
const rescueTries = 3

// Rescue copies the images that [Stranded] names for a drained node, by its ID, to an active node. It calls show with
// a line for each. The error names the images that would still leave the cluster with the node.
func Rescue(ctx context.Context, c *client.Client, node string, show func(line string)) error {
	resp, err := c.Control.ListImageNeeds(ctx, &shoalv1.ListImageNeedsRequest{})
	if err != nil {
		return fmt.Errorf("can't list the images that services need: %w", err)
	}
	nodes, _, err := c.Nodes(ctx)
	if err != nil || len(nodes) == 1 { // the only node keeps the images until it runs the services again
		return err
	}
	targets := rescuers(nodes, node)
	var errs []error
	for _, same := range byImage(resp.GetNeeds()) {
		stranded := Stranded(same, nodes, node)
		if len(stranded) == 0 {
			continue
		}
		image := same[0].GetImage()
		to, err := copyToOne(ctx, c, image, node, targets)
		if err != nil {
			errs = append(errs, fmt.Errorf("%s; %w: %s", stranded[0].Message, err, stranded[0].Hint))
			continue
		}
		show(fmt.Sprintf("image %s of %s: copied to %s", image, Users(same), to))
	}
	return errors.Join(errs...)
}

// rescuers returns some nodes that take tasks, and can run the images of a node.
func rescuers(nodes []*shoalv1.NodeInfo, from string) (out []*shoalv1.NodeInfo) {
	i := slices.IndexFunc(nodes, func(n *shoalv1.NodeInfo) bool { return n.GetId() == from })
	if i < 0 {
		return nil
	}
	for _, availability := range []string{spec.AvailabilityActive, spec.AvailabilityPause} {
		for _, n := range nodes {
			fits := n.GetPlatform() == nodes[i].GetPlatform()
			if fits && n.GetStatus() == spec.NodeReady && n.GetAvailability() == availability {
				out = append(out, n)
			}
		}
	}
	return out[:min(len(out), rescueTries)]
}

// copyToOne returns the name of the first target that has taken an image.
func copyToOne(ctx context.Context, c *client.Client, image, from string, targets []*shoalv1.NodeInfo) (string, error) {
	last := errors.New("no other node can take it")
	for _, n := range targets {
		err := c.CopyImage(ctx, from, image, n.GetId())
		if err == nil {
			return n.GetName(), nil
		}
		last = fmt.Errorf("the copy to %s failed: %s", n.GetName(), client.Message(err))
	}
	return "", last
}
