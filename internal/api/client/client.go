// Package client has the logic of Shoal's API client. Shoal's own packages use it directly. The public package client
// offers all its exported names to other programs, so these names must stay, and 'make generate' must follow a change.
package client

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"slices"
	"strings"
	"sync/atomic"
	"syscall"

	"connectrpc.com/connect"

	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/internal/api/access"
	"github.com/shoalnet/shoal/internal/api/rpc"
	"github.com/shoalnet/shoal/internal/peer"
	"github.com/shoalnet/shoal/spec"
)

// Client sends requests to a node's agent through its unix socket.
type Client struct {
	Socket  string
	Control rpc.ControlClient
	Node    rpc.NodeClient
	Local   rpc.LocalClient
}

// New returns a client for the agent at a socket. It doesn't connect yet.
func New(socket string) *Client {
	return Through(socket, access.As(peer.UnixClient(socket), access.Actor{}))
}

// Through returns a client that sends its requests through h. socket says in errors where the agent is.
func Through(socket string, h connect.HTTPClient) *Client {
	o := connect.WithInterceptors(explain{socket}, again{new(atomic.Bool)})
	effects := connect.WithInterceptors(connect.UnaryInterceptorFunc(noteEffects))
	local := rpc.NewLocalClient(h, "http://shoal", effects, o)
	control := rpc.NewControlClient(h, "http://shoal", effects, connect.WithInterceptors(settle{}), o)
	return &Client{socket, control, rpc.NewNodeClient(h, "http://shoal", effects, o), local}
}

// Explain adds what to do to an error that says that no agent responds. It returns other
// errors unchanged. Calls do this themselves, streams don't.
func (c *Client) Explain(err error) error { return explain{c.Socket}.err(err) }

// explain says what to do when no agent answers.
type explain struct{ socket string }

func (e explain) err(err error) error {
	var op *net.OpError
	if !errors.As(err, &op) || op.Op != "dial" {
		return err
	}
	switch {
	case errors.Is(err, syscall.EACCES):
		return fmt.Errorf("no permission to use %s: run as root, or as a member of the socket's group", e.socket)
	case errors.Is(err, syscall.ENOENT), errors.Is(err, syscall.ECONNREFUSED):
		var why syscall.Errno
		errors.As(err, &why)
		return fmt.Errorf("can't connect to the agent at %s: %w: start it with 'systemctl start shoal' or 'shoal agent', or set its socket with --socket or $SHOAL_SOCKET", e.socket, why)
	}
	return err
}

func (e explain) WrapUnary(next connect.UnaryFunc) connect.UnaryFunc {
	return func(ctx context.Context, req connect.AnyRequest) (connect.AnyResponse, error) {
		resp, err := next(ctx, req)
		return resp, e.err(err)
	}
}

func (e explain) WrapStreamingClient(next connect.StreamingClientFunc) connect.StreamingClientFunc {
	return next
}

func (e explain) WrapStreamingHandler(next connect.StreamingHandlerFunc) connect.StreamingHandlerFunc {
	return next
}

// Names maps IDs to names.
type Names map[string]string

// Of is the name of an ID, or the ID where none is known.
func (n Names) Of(id string) string { return cmp.Or(n[id], id) }

// Nodes are all nodes, or those that refs name, and the names of those.
func (c *Client) Nodes(ctx context.Context, refs ...string) ([]*shoalv1.NodeInfo, Names, error) {
	resp, err := c.Control.ListNodes(ctx, &shoalv1.ListNodesRequest{Refs: refs})
	if err != nil {
		return nil, nil, err
	}
	m := Names{}
	for _, n := range resp.Nodes {
		m[n.Id] = n.Name
	}
	return resp.Nodes, m, nil
}

// Networks are all networks, or those that refs name, and the names of those.
func (c *Client) Networks(ctx context.Context, refs ...string) ([]*shoalv1.Network, Names, error) {
	resp, err := c.Control.ListNetworks(ctx, &shoalv1.ListNetworksRequest{Refs: refs})
	if err != nil {
		return nil, nil, err
	}
	m := Names{}
	for _, n := range resp.Networks {
		m[n.Id] = n.Name
	}
	return resp.Networks, m, nil
}

// Services are all services, or those that refs name.
func (c *Client) Services(ctx context.Context, refs ...string) ([]*shoalv1.Service, error) {
	resp, err := c.Control.ListServices(ctx, &shoalv1.ListServicesRequest{Refs: refs})
	if err != nil {
		return nil, err
	}
	return resp.Services, nil
}

// Tasks are those asked for.
func (c *Client) Tasks(ctx context.Context, req *shoalv1.ListTasksRequest) ([]*shoalv1.Task, error) {
	resp, err := c.Control.ListTasks(ctx, req)
	if err != nil {
		return nil, err
	}
	return resp.Tasks, nil
}

// Task finds one task as a person names it: its name, its ID or the beginning
// of it, or SERVICE.SLOT for the newest task there. One that runs goes before
// one that has ended. Of several nodes' containers with one name, that of the agent's node comes first.
func (c *Client) Task(ctx context.Context, ref string) (*shoalv1.Task, error) {
	all, err := c.Tasks(ctx, &shoalv1.ListTasksRequest{All: true})
	if err != nil {
		return nil, err
	}
	if all, err = c.ownFirst(ctx, all, ref); err != nil {
		return nil, err
	}
	t, err := PickTask(all, ref)
	if service, node, dotted := strings.Cut(ref, "."); dotted && errors.Is(err, ErrNotFound) {
		// The replica of a global service has its node's ID in its name.
		_, names, _ := c.Nodes(ctx) // without them, the task stays unknown
		for id, name := range names {
			if found, missing := PickTask(all, service+"."+id); name == node && missing == nil {
				return found, nil
			}
		}
	}
	return t, err
}

// RunningTask is Task for what its node can do without the managers: of a task
// on this node they are not asked.
func (c *Client) RunningTask(ctx context.Context, ref string) (*shoalv1.Task, error) {
	resp, err := c.Node.Tasks(ctx, &shoalv1.TasksRequest{})
	if err != nil {
		return c.Task(ctx, ref)
	}
	here := slices.DeleteFunc(resp.Tasks, Ended)
	if i := slices.IndexFunc(here, func(t *shoalv1.Task) bool { return t.Id == ref }); i >= 0 {
		return here[i], nil
	}
	if i := slices.IndexFunc(here, func(t *shoalv1.Task) bool { return t.Name == ref }); i >= 0 && len(ref) != spec.IDLen {
		return here[i], nil // and no other has it as its ID
	}
	t, err := c.Task(ctx, ref)
	if connect.CodeOf(err) == connect.CodeUnavailable {
		if t, herr := PickTask(here, ref); herr == nil {
			return t, nil
		}
	}
	return t, err
}

// ErrNotFound is that no task has a name or an ID.
var ErrNotFound = errors.New("no such task")

// PickTask is Task among some.
func PickTask(all []*shoalv1.Task, ref string) (*shoalv1.Task, error) {
	rank := func(t *shoalv1.Task) int {
		switch {
		case t.Id == ref:
			return 5
		case t.Name == ref:
			return 4
		case strings.HasPrefix(t.Name, ref+".") && strings.Count(ref, ".") > 0 && t.Service != "":
			return 3
		case len(ref) >= 3 && strings.HasPrefix(t.Id, ref):
			return 2
		}
		return 0
	}
	all, err := withoutNamesakes(all, ref)
	if err != nil {
		return nil, err
	}
	var best *shoalv1.Task
	ambiguous := false
	for _, t := range all {
		r := rank(t)
		if r == 0 {
			continue
		}
		if best == nil {
			best = t
			continue
		}
		live, bestLive := !Ended(t), !Ended(best)
		switch b := rank(best); {
		case r != b:
			if r > b {
				best, ambiguous = t, false
			}
		case live != bestLive:
			if live {
				best = t
			}
		case r == 3 && t.Canary != best.Canary: // a slot's name stands for the old version
			if best.Canary {
				best = t
			}
		case r == 2:
			ambiguous = true
		case t.CreatedMs > best.CreatedMs:
			best = t
		}
	}
	if best == nil {
		return nil, fmt.Errorf("%w: %s: 'shoal ps -a' lists all of them", ErrNotFound, ref)
	}
	if ambiguous {
		return nil, fmt.Errorf("%q matches the IDs of several tasks: use more characters", ref)
	}
	return best, nil
}

// Ended tells whether a task no longer runs.
func Ended(t *shoalv1.Task) bool {
	s, err := spec.ParseTaskState(t.GetStatus().GetState())
	return err == nil && s.Ended()
}

// Match tells how well what a person typed names a thing.
type Match int

// Matches, the better ones greater: an ID goes before a name, and both before the
// beginning of an ID, whatever kind of thing it is of.
const (
	NoMatch Match = iota
	MatchPrefix
	MatchName
	MatchID
)

// MatchRef tells how ref names the thing of an ID and a name, which a lookup by ref has
// brought.
func MatchRef(ref, id, name string) Match {
	switch {
	case ref == id:
		return MatchID
	case strings.HasPrefix(id, ref) && !strings.EqualFold(ref, name):
		return MatchPrefix
	}
	return MatchName
}

// ServiceOrTask finds what ref names, as the managers do where either may be meant: a
// service before a task that it names as well. One of the two is returned. The error
// names what was not found.
func (c *Client) ServiceOrTask(ctx context.Context, ref string) (*shoalv1.Service, *shoalv1.Task, error) {
	var asService, asTask Match
	svcs, err := c.Services(ctx, ref)
	if err == nil && len(svcs) == 1 {
		asService = MatchRef(ref, svcs[0].Id, svcs[0].GetSpec().GetName())
	}
	t, terr := c.Task(ctx, ref)
	if terr == nil {
		asTask = MatchRef(ref, t.Id, t.Name)
	}
	switch best := max(asService, asTask); {
	case err != nil && connect.CodeOf(err) != connect.CodeNotFound && best < MatchName:
		return nil, nil, err
	case terr != nil && !errors.Is(terr, ErrNotFound) && best < MatchName:
		return nil, nil, terr
	case best == NoMatch:
		return nil, nil, fmt.Errorf("no such service or task: %s", ref)
	case asService == best:
		return svcs[0], nil, nil
	}
	return nil, t, nil
}
