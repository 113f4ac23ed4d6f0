package cli

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/cmd/shoal/internal/complete"
	"github.com/shoalnet/shoal/internal/api/client"
	"github.com/shoalnet/shoal/spec"
)

// PointTo turns the error that no task has a name into advice, if a service has that name. In how, NAME and REPLICAS
// stand for the service's.
func (c *Env) PointTo(ctx context.Context, ref string, err error, how string) error {
	svcs, serr := c.Services(ctx, ref)
	if serr != nil || len(svcs) != 1 {
		return err
	}
	name, replicas := svcs[0].GetSpec().GetName(), "none is there, see 'shoal svc ps "+svcs[0].GetSpec().GetName()+"'"
	if ts, terr := c.Tasks(ctx, &shoalv1.ListTasksRequest{Service: svcs[0].Id}); terr == nil && len(ts) > 0 {
		var slots []string
		nodes, _ := c.NodeNames(ctx) // without them, an ID has to do
		for _, t := range ts {
			s := fmt.Sprintf("%s.%d", name, t.GetSlot())
			if (spec.ServiceSpec{Mode: svcs[0].GetSpec().GetMode()}).Global() {
				s = name + "." + cmp.Or(nodes[t.GetNode()], t.GetNode())
			}
			if !slices.Contains(slots, s) && len(slots) < 5 {
				slots = append(slots, s)
			}
		}
		replicas = strings.Join(slots, ", ")
	}
	return fmt.Errorf("%s is a service, not a task: %s", name, strings.NewReplacer("NAME", name, "REPLICAS", replicas).Replace(how))
}

// Complete completes the names that list returns.
func (c *Env) Complete(list func(ctx context.Context) (client.Names, error)) cobra.CompletionFunc {
	return complete.Names(c.API, func(ctx context.Context, _ *client.Client) (client.Names, error) { return list(ctx) })
}

// NodeNames returns the names of all nodes by ID.
func (c *Env) NodeNames(ctx context.Context) (client.Names, error) {
	_, m, err := c.Nodes(ctx)
	return m, err
}

// NetworkNames returns the names of all networks by ID.
func (c *Env) NetworkNames(ctx context.Context) (client.Names, error) {
	_, m, err := c.Networks(ctx)
	return m, err
}

// ServiceNames returns the names of all services by ID.
func (c *Env) ServiceNames(ctx context.Context) (client.Names, error) {
	ss, err := c.Services(ctx)
	m := client.Names{}
	for _, s := range ss {
		m[s.Id] = s.GetSpec().GetName()
	}
	return m, err
}

// TaskNames returns the names of the running tasks by ID.
func (c *Env) TaskNames(ctx context.Context) (client.Names, error) {
	ts, err := c.Tasks(ctx, &shoalv1.ListTasksRequest{})
	m := client.Names{}
	for _, t := range ts {
		m[t.Id] = t.Name
	}
	return m, err
}
