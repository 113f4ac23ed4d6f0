package stack

import (
	"context"
	"fmt"
	"slices"

	"github.com/shoalnet/shoal/api"
	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/internal/base/levels"
	"github.com/shoalnet/shoal/internal/feature/docker"
	"github.com/shoalnet/shoal/spec"
)

// This file has the changes that a deploy makes to a network that exists.

// encryptedField is the field of a Change that turns encryption on.
const encryptedField = "encrypted: false -> true"

// attachableField is the field of a Change that opens a network to workers, or closes it.
func attachableField(to bool) string { return fmt.Sprintf("attachable: %t -> %t", !to, to) }

func (p *Plan) changesAttachable(n networkRequest, is *shoalv1.Network) bool {
	return p.level >= levels.V1_2 && is.GetDriver() == spec.DriverOverlay && docker.Attachable(is) != n.Attachable
}

// checkGuests fails if the plan closes a network on which containers of workers run.
func (p *Plan) checkGuests(ctx context.Context, now cluster) error {
	for _, ch := range p.Changes {
		if ch.Kind != "network" || !slices.Contains(ch.Fields, attachableField(false)) {
			continue
		}
		guests, err := p.guests(ctx, now.networks[ch.Name].GetId())
		if err != nil {
			return err
		}
		if len(guests) > 0 {
			return fmt.Errorf("%snetwork %s has containers of workers (%s), which couldn't start again: write 'attachable: true', "+
				"or disconnect them", p.networkPlace(ch.Name), ch.Name, spec.Few(guests))
		}
	}
	return nil
}

// guests returns the names of the running containers that workers have put on a network.
func (p *Plan) guests(ctx context.Context, network string) (names []string, _ error) {
	nodes, _, err := p.c.Nodes(ctx)
	if err != nil {
		return nil, err
	}
	byID := byName(nodes, (*shoalv1.NodeInfo).GetId)
	tasks, err := p.c.Tasks(ctx, &shoalv1.ListTasksRequest{})
	for _, wire := range tasks {
		if t, wrong := api.ToTask(wire); wrong == nil && t.IsGuest(byID[t.Node].GetRole(), network) {
			names = append(names, t.Name)
		}
	}
	return names, err
}

func (d *deployment) updateNetwork(ctx context.Context, ch Change, n networkRequest) error {
	if slices.Contains(ch.Fields, attachableField(n.Attachable)) {
		if _, err := d.c.Control.UpdateNetwork(ctx, &shoalv1.UpdateNetworkRequest{Ref: ch.Name, Attachable: n.Attachable}); err != nil {
			return err
		}
	}
	if !slices.Contains(ch.Fields, encryptedField) {
		return nil
	}
	return d.encryptNetwork(ctx, ch.Name)
}

// network returns a network by its ID or name; the zero value if there is none.
func (c cluster) network(ref string) spec.Network {
	is := c.networks[ref]
	for _, n := range c.networks {
		if n.GetId() == ref {
			is = n
		}
	}
	n, _ := api.ToNetwork(is) // the managers have checked it
	return n
}
