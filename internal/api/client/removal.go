package client

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/shoalnet/shoal/api"
	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/internal/model/routing"
	"github.com/shoalnet/shoal/spec"
)

// Removal removes services, and then tells which nodes may still run them or send them clients. It is safe for
// concurrent use.
type Removal struct {
	c *Client

	mu      sync.Mutex
	tasks   []*shoalv1.Task     // as they were before the removal
	behind  map[string][]string // by node: the services whose removal it hasn't confirmed
	unknown []*shoalv1.NodeFault
	routes  map[string]string // the services of the removed routes, by the routes' names
}

// Removal returns a Removal that has removed nothing yet.
func (c *Client) Removal() *Removal {
	return &Removal{c: c, behind: map[string][]string{}, routes: map[string]string{}}
}

// Remove removes a service, like [Client.RemoveService].
func (r *Removal) Remove(ctx context.Context, s *shoalv1.Service) error {
	name := s.GetSpec().GetName()
	tasks, unlisted := r.c.Tasks(ctx, &shoalv1.ListTasksRequest{Service: s.GetId(), All: true})
	behind, err := r.c.removeService(ctx, s.GetId())
	if err != nil {
		return err
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	r.tasks = append(r.tasks, tasks...)
	for _, route := range s.GetSpec().GetRoutes() {
		r.routes[api.ToRoute(route).Name()] = name
	}
	for _, node := range behind {
		r.behind[node] = append(r.behind[node], name)
	}
	if unlisted != nil {
		r.unknown = append(r.unknown, &shoalv1.NodeFault{Node: name,
			Message: "replicas on a node that is away may run on, because they could not be listed: " + Message(unlisted)})
	}
	return nil
}

// Warnings returns the warnings for all removed services. It may wait like [Client.Unconfirmed].
func (r *Removal) Warnings(ctx context.Context) []*shoalv1.NodeFault {
	r.mu.Lock()
	defer r.mu.Unlock()
	out := slices.Concat(r.unknown, r.c.Unconfirmed(ctx, r.tasks), r.closed(ctx))
	for _, node := range slices.Sorted(maps.Keys(r.behind)) {
		slices.Sort(r.behind[node])
		out = append(out, &shoalv1.NodeFault{Node: node,
			Message: fmt.Sprintf("the node has not confirmed the removal of %s, so its clients may still get answers", spec.Few(r.behind[node]))})
	}
	return out
}

// closedWait bounds the question for closed paths. The services are removed by then.
const closedWait = 3 * time.Second

// closed returns a warning for each removed route whose path no other route gets. r.mu is held.
func (r *Removal) closed(ctx context.Context) (out []*shoalv1.NodeFault) {
	if len(r.routes) == 0 {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, closedWait)
	defer cancel()
	list, _ := r.c.Routes(ctx, &shoalv1.ListRoutesRequest{}) // 'route ls' has them too
	for _, path := range api.ToClosedPaths(list.GetClosed()) {
		if service := r.routes[path.Name()]; service != "" {
			out = append(out, &shoalv1.NodeFault{Node: service, Message: routing.ClosedText(path)})
		}
	}
	return out
}
