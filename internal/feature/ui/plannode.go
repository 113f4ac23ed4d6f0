package ui

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"connectrpc.com/connect"

	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/internal/diagnosis/prose"
	"github.com/shoalnet/shoal/internal/feature/ui/problems"
	"github.com/shoalnet/shoal/spec"
)

// availabilities are what the actions on a node set.
var availabilities = map[string]string{"drain": spec.AvailabilityDrain, "activate": spec.AvailabilityActive}

// planNode works out a change of a node's availability.
func (s *Server) planNode(ctx context.Context, id, to string) (*plan, error) {
	c := s.cfg.Client
	nodes, _, err := c.Nodes(ctx)
	if err != nil {
		return nil, err
	}
	i := slices.IndexFunc(nodes, func(n *shoalv1.NodeInfo) bool { return n.Id == id })
	if i < 0 {
		return nil, connect.NewError(connect.CodeNotFound, errors.New("this node was removed"))
	}
	n := nodes[i]
	if n.Availability == to {
		return nil, bad("node %s is set to %s already", n.Name, to)
	}
	p := &plan{Command: fmt.Sprintf("shoal node update --availability %s %s", to, n.Name), node: &shoalv1.UpdateNodeRequest{Ref: id, Availability: &to}}
	if to == spec.AvailabilityActive {
		p.Title = "Activate " + n.Name
		p.Lines = []string{"New tasks can start there.", "Replicas that run elsewhere stay where they are; 'shoal svc rebalance' spreads them again."}
		return p, nil
	}
	tasks, err := c.Tasks(ctx, &shoalv1.ListTasksRequest{Node: id})
	if err != nil {
		return nil, err
	}
	effects, err := s.try(ctx, p, &shoalv1.Change{UpdateNode: p.node})
	if err != nil {
		return nil, err
	}
	volumes, err := c.Volumes(ctx, &shoalv1.ListVolumesRequest{Drain: id})
	if err != nil {
		return nil, err
	}
	p.Title, p.Lines = "Drain "+n.Name, []string{"The node gets no new tasks."}
	p.drain(p.drainVolumes(tasks, volumes), effects.GetTasks())
	return p, nil
}

// drain describes what becomes of a node's tasks.
func (p *plan) drain(tasks []*shoalv1.Task, fates map[string]string) {
	names, stuck := map[string][]string{}, map[string][]string{}
	for _, t := range tasks {
		fate, why, _ := strings.Cut(fates[t.GetId()], ": ")
		if why != "" {
			stuck[why] = append(stuck[why], problems.ShortName(t))
		} else if fate == "stops" || fate == "ends" {
			service, _, _ := strings.Cut(t.GetName(), ".")
			names[fate] = append(names[fate], service)
		} else {
			names[fate] = append(names[fate], problems.ShortName(t))
		}
	}
	list := func(to *[]string, text string, names []string) {
		if slices.Sort(names); len(names) > 0 {
			*to = append(*to, text+": "+spec.Few(names)+".")
		}
	}
	list(&p.Lines, prose.Many(len(names["moves"]), "replica moves", "replicas move")+" to other nodes", names["moves"])
	list(&p.Lines, "Jobs run to their end", names["ends"])
	list(&p.Lines, "Global services stop there last", names["stops"])
	list(&p.Warnings, "Tasks without a service keep running there", names["stays"])
	for _, why := range slices.Sorted(maps.Keys(stuck)) {
		list(&p.Warnings, "These replicas keep running there, because no other node can take them", stuck[why])
		p.Warnings[len(p.Warnings)-1] += " " + prose.Sentence(why)
	}
	p.Lines = append(p.Lines, "Switch the machine off when it has no tasks. The command below waits for that.")
}
