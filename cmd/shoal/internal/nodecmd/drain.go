package nodecmd

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/shoalnet/shoal/api"
	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/cmd/shoal/internal/cli"
	"github.com/shoalnet/shoal/cmd/shoal/internal/converge"
	"github.com/shoalnet/shoal/internal/diagnosis/cause"
	"github.com/shoalnet/shoal/internal/diagnosis/cause/causeof"
	"github.com/shoalnet/shoal/internal/feature/images/imagecheck"
	"github.com/shoalnet/shoal/spec"
)

// volumesBefore returns what the drain of a node will do to its volumes.
func volumesBefore(ctx context.Context, c *cli.Env, ref string) (*shoalv1.ListVolumesResponse, error) {
	nodes, _, err := c.Nodes(ctx, ref)
	if err != nil {
		return nil, err
	}
	return c.API().Volumes(ctx, &shoalv1.ListVolumesRequest{Drain: nodes[0].GetId()})
}

// awaitDrain waits until a drained node can be switched off. before is what the managers said of its volumes earlier.
func awaitDrain(ctx context.Context, c *cli.Env, n *shoalv1.NodeInfo, before *shoalv1.ListVolumesResponse, quiet bool) error {
	view := converge.NewMoveView(c, quiet)
	err := c.API().AwaitEmpty(ctx, n.GetId(), before, view.Show, view.ShowLine)
	if ctx.Err() == nil { // also if something has to stay: the drain goes on without this command
		err = errors.Join(err, imagecheck.Rescue(ctx, c.API(), n.GetId(), view.ShowLine))
	}
	if err := view.End(err); err != nil {
		return cli.Pending("node %s gets no new tasks, and its drain goes on, but don't switch it off yet:\n%w", n.GetName(), err)
	}
	if err := awaitAddresses(ctx, c, n.GetName()); err != nil {
		return cli.PendingError{Err: err}
	}
	return awaitClients(ctx, c, n)
}

// warnOfData names the data that a drain leaves behind. With detach it also names the replicas that stay with theirs.
func warnOfData(c *cli.Env, before *shoalv1.ListVolumesResponse, detach bool) {
	for _, r := range before.GetDrained() {
		if r.GetOutcome() == spec.DrainLeaves || detach && r.GetOutcome() != spec.DrainMoves {
			fmt.Fprintf(c.Err, "warning: %s\n", r.GetMessage())
		}
	}
}

// dataOn returns the warning for the removal of a node that has data which no other node has, or "".
func dataOn(ctx context.Context, c *cli.Env, node *shoalv1.NodeInfo) (string, error) {
	known, err := c.API().Volumes(ctx, &shoalv1.ListVolumesRequest{Copies: true})
	elsewhere := map[string]bool{}
	for _, v := range known.GetCopies() {
		elsewhere[v.GetName()] = elsewhere[v.GetName()] || v.GetNode() != node.GetId() && !v.GetEmpty()
	}
	var names, forgotten []string
	for _, v := range known.GetCopies() {
		if v.GetNode() == node.GetId() && !v.GetEmpty() && !v.GetMounted() && !v.GetLost() && (v.GetHome() || !elsewhere[v.GetName()]) {
			if names = append(names, v.GetName()); len(v.GetWriters()) == 0 {
				forgotten = append(forgotten, v.GetName())
			}
		}
	}
	if len(names) == 0 {
		return "", err
	}
	released, err := releasedTasks(ctx, c, forgotten)
	return fmt.Sprintf("%s has the data of these volumes: %s; to get it back, join the node again under its name, "+
		"or restore backups with 'shoal volume import'%s", node.GetName(), spec.FormatNames(names), released), err
}

// releasedTasks names the tasks that wait for volumes which the managers are about to forget.
func releasedTasks(ctx context.Context, c *cli.Env, volumes []string) (text string, err error) {
	if len(volumes) == 0 {
		return "", nil
	}
	services, err := c.Services(ctx)
	if err != nil {
		return "", err
	}
	tasks, err := c.Tasks(ctx, &shoalv1.ListTasksRequest{})
	for _, t := range tasks {
		i := slices.IndexFunc(services, func(s *shoalv1.Service) bool { return s.GetId() == t.GetService() })
		if i < 0 || causeof.Task(t).Code != cause.WaitsForData {
			continue
		}
		service, err := api.ToService(services[i])
		if err != nil {
			return "", err
		}
		for _, u := range service.VolumeUses(int(t.GetSlot())) {
			if slices.Contains(volumes, u.Name) {
				text += fmt.Sprintf("; task %s has waited for %s, and now starts without that data", t.GetName(), u.Name)
			}
		}
	}
	return text, err
}
