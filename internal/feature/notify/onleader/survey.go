package onleader

import (
	"context"
	"errors"
	"log/slog"
	"slices"
	"time"

	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/internal/api/client"
	"github.com/shoalnet/shoal/internal/feature/notify/incidents"
	"github.com/shoalnet/shoal/internal/feature/ui/problems"
	"github.com/shoalnet/shoal/spec"
)

const (
	// examineEvery is the time between two runs of doctor on a node.
	examineEvery = 20 * time.Second
	// perTask is how long each task delays the next reading of the lists, which bounds their cost in a large cluster.
	perTask  = 2 * time.Millisecond
	listWait = 30 * time.Second
)

// surveyor asks the cluster what is wrong, as any client can.
type surveyor struct {
	c      *client.Client
	doctor *problems.Examiner
	log    *slog.Logger

	objects []incidents.Problem // of services, volumes and certificates, as last read
	down    []string            // the IDs of the nodes that were down then
	due     time.Time           // for the next reading
}

// survey returns all that is wrong now.
func (s *surveyor) survey(ctx context.Context) (incidents.Survey, error) {
	ctx, cancel := context.WithTimeout(ctx, listWait)
	defer cancel()
	nodes, names, err := s.c.Nodes(ctx)
	if err != nil {
		return incidents.Survey{}, err
	}
	out, ready := incidents.Survey{Silent: map[string]bool{}}, map[string]string{}
	var down []string
	for _, n := range nodes {
		switch n.GetStatus() {
		case spec.NodeReady:
			ready[n.GetId()] = n.GetName()
		case spec.NodeDown:
			down = append(down, n.GetId())
		}
	}
	s.doctor.Admit(ready)
	for _, n := range nodes { // before the findings are read, which may then be newer, but not older
		out.Silent[n.GetName()] = !s.doctor.Answered(n.GetId())
	}
	if time.Now().After(s.due) || !slices.Equal(down, s.down) {
		s.down = down
		if err := s.readObjects(ctx, names); err != nil && !errors.Is(err, context.Canceled) { // the nodes are still reported
			s.log.Warn("can't look for problems of services to report; retrying", "error", err)
		}
	}
	found, _ := s.doctor.Findings()
	out.Problems = append(ofNodes(nodes, found), s.objects...)
	return out, nil
}

// readObjects finds the problems of services, volumes and certificates.
func (s *surveyor) readObjects(ctx context.Context, nodes client.Names) error {
	services, err := s.c.Services(ctx)
	if err != nil {
		return err
	}
	all, err := s.c.Tasks(ctx, &shoalv1.ListTasksRequest{All: true})
	if err != nil {
		return err
	}
	volumes, err := problems.ReadVolumes(ctx, s.c)
	if err != nil {
		return err
	}
	routes, err := s.c.Control.ListRoutes(ctx, &shoalv1.ListRoutesRequest{})
	if err != nil {
		return err
	}
	tasks := map[string][]*shoalv1.Task{}
	for _, t := range all {
		tasks[t.GetService()] = append(tasks[t.GetService()], t)
	}
	var out []incidents.Problem
	for _, v := range services {
		out = append(out, ofService(v, tasks[v.GetId()], nodes, time.Now())...)
	}
	s.objects = slices.Concat(out, ofVolumes(volumes), ofCertificates(routes.GetRoutes()))
	s.due = time.Now().Add(time.Duration(len(all)) * perTask)
	return nil
}
