package ui

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"connectrpc.com/connect"

	"github.com/shoalnet/shoal/api"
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
	services, err := c.Services(ctx)
	if err != nil {
		return nil, err
	}
	volumes, err := c.Volumes(ctx, &shoalv1.ListVolumesRequest{Drain: id})
	if err != nil {
		return nil, err
	}
	p.Title, p.Lines = "Drain "+n.Name, []string{"The node gets no new tasks."}
	p.drain(p.drainVolumes(tasks, volumes), services, slices.Delete(nodes, i, i+1))
	return p, nil
}

// drain describes what becomes of a node's tasks.
func (p *plan) drain(tasks []*shoalv1.Task, services []*shoalv1.Service, others []*shoalv1.NodeInfo) {
	specs := map[string]*shoalv1.ServiceSpec{}
	for _, s := range services {
		specs[s.Id] = s.Spec
	}
	var move, stay, stop, homeless, jobs []string
	for _, t := range tasks {
		switch s := specs[t.Service]; {
		case !problems.Wanted(t):
		case s == nil:
			stay = append(stay, t.Name)
		case spec.ServiceSpec{Mode: s.GetMode()}.Job():
			jobs = append(jobs, s.GetName())
		case spec.ServiceSpec{Mode: s.Mode}.Global():
			stop = append(stop, s.Name)
		case !slices.ContainsFunc(others, func(n *shoalv1.NodeInfo) bool { return takes(n, s) }):
			homeless = append(homeless, problems.ShortName(t))
		default:
			move = append(move, problems.ShortName(t))
		}
	}
	list := func(to *[]string, text string, names []string) {
		if slices.Sort(names); len(names) > 0 {
			*to = append(*to, text+": "+spec.Few(names)+".")
		}
	}
	list(&p.Lines, prose.Many(len(move), "replica moves", "replicas move")+" to other nodes, if these have room", move)
	list(&p.Lines, "Jobs run to their end", jobs)
	list(&p.Lines, "Global services stop there last", stop)
	list(&p.Warnings, "Tasks without a service keep running there", stay)
	list(&p.Warnings, "These replicas keep running there, because no other node can take them", homeless)
	p.Lines = append(p.Lines, "Switch the machine off when it has no tasks. The command below waits for that.")
}

// takes reports whether a node accepts tasks, and meets a service's constraints.
func takes(info *shoalv1.NodeInfo, s *shoalv1.ServiceSpec) bool {
	if info.Status != spec.NodeReady || info.Availability != spec.AvailabilityActive {
		return false
	}
	return !slices.ContainsFunc(s.Constraints, func(text string) bool {
		c, err := spec.ParseConstraint(text)
		n, nodeErr := api.ToNode(info)
		return err == nil && nodeErr == nil && !c.Match(n)
	})
}
