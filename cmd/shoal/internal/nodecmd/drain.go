package nodecmd

import (
	"context"
	"fmt"
	"slices"

	"github.com/shoalnet/shoal/api"
	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/cmd/shoal/internal/cli"
	"github.com/shoalnet/shoal/cmd/shoal/internal/converge"
	"github.com/shoalnet/shoal/cmd/shoal/internal/view"
	"github.com/shoalnet/shoal/internal/api/client"
	"github.com/shoalnet/shoal/internal/diagnosis/cause"
	"github.com/shoalnet/shoal/internal/diagnosis/cause/causeof"
	"github.com/shoalnet/shoal/spec"
)

// drain is a drain that the user asks for.
type drain struct {
	node   *shoalv1.NodeInfo
	before *shoalv1.ListVolumesResponse
	others []string // names of the replicas that write to files of the node which don't move
}

// planDrain finds out what a node's drain does to data.
func planDrain(ctx context.Context, c *cli.Env, ref string) (*drain, error) {
	nodes, _, err := c.Nodes(ctx, ref)
	if err != nil {
		return nil, err
	}
	d := &drain{node: nodes[0]}
	if d.before, err = c.API().Volumes(ctx, &shoalv1.ListVolumesRequest{Drain: d.node.Id}); err != nil {
		return nil, err
	}
	tasks, err := c.Tasks(ctx, &shoalv1.ListTasksRequest{Node: d.node.Id})
	if err != nil {
		return nil, err
	}
	tasks = slices.DeleteFunc(tasks, func(t *shoalv1.Task) bool { return t.Service == "" || !client.LeavesFiles(t, d.before) })
	if len(tasks) == 0 {
		return d, nil
	}
	services, err := c.Services(ctx)
	for _, t := range tasks {
		if i := slices.IndexFunc(services, func(s *shoalv1.Service) bool { return s.Id == t.Service }); i >= 0 && !view.Global(services[i].GetSpec().GetMode()) {
			d.others = append(d.others, fmt.Sprintf("%s.%d", services[i].GetSpec().GetName(), t.Slot))
		}
	}
	return d, err
}

// followDrain warns of data that a drain leaves behind, and waits for the volumes that it moves and for the
// replicas that leave in turn.
func followDrain(ctx context.Context, c *cli.Env, d *drain, detach, quiet bool) error {
	if len(d.others) > 0 {
		fmt.Fprintf(c.Err, "warning: these replicas write to a volume or directory of %s, which doesn't move with them: %s\n",
			d.node.Name, spec.FormatNames(d.others))
	}
	wait := false
	for _, r := range d.before.Drained {
		moves := r.Outcome == spec.DrainMoves || r.Outcome == spec.DrainStays
		if wait = wait || moves; !moves || detach && r.Outcome == spec.DrainStays {
			fmt.Fprintf(c.Err, "warning: %s\n", r.Message)
		}
	}
	leaving := slices.ContainsFunc(d.before.Moves, func(m *shoalv1.VolumeMove) bool {
		return m.From == d.node.Id && spec.VolumeMove{Phase: m.Phase}.Active()
	})
	var err error
	if !detach && (wait || leaving) {
		view := converge.NewMoveView(c, quiet)
		err = view.End(c.API().AwaitDrain(ctx, d.node.Id, d.before, view.Show))
	}
	if !detach && err == nil && len(d.before.GetQueued()) > 0 {
		err = c.API().AwaitTurns(ctx, d.node.GetId(), func(line string) {
			if !quiet {
				fmt.Fprintln(c.Err, line)
			}
		})
	}
	if err != nil {
		return cli.Pending("node %s gets no new tasks, but it isn't empty: %w", d.node.Name, err)
	}
	return nil
}

// noteRemaining names the replicas that still run on a drained node, because users switch it off next. That is usual,
// so it is no warning.
func noteRemaining(ctx context.Context, c *cli.Env, n *shoalv1.NodeInfo) {
	tasks, err := c.Tasks(ctx, &shoalv1.ListTasksRequest{Node: n.GetId()})
	if err != nil || n.GetStatus() != spec.NodeReady {
		return
	}
	var names []string
	for _, t := range tasks {
		if t.GetService() != "" && !client.Ended(t) {
			names = append(names, t.GetName())
		}
	}
	if len(names) > 0 {
		fmt.Fprintf(c.Err, "note: %s isn't empty yet, and still runs %s: check 'shoal node ps %[1]s' before you switch it off\n",
			n.GetName(), spec.FormatNames(names))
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
