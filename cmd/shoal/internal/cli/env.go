package cli

import (
	"context"
	"io"

	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/internal/api/client"
	"github.com/shoalnet/shoal/internal/api/rpc"
)

// DefaultSocket is where the agent listens unless it is told otherwise.
const DefaultSocket = "/run/shoal/shoal.sock"

// Env holds what all commands share: their input and output, the global flags, and the agent's client.
type Env struct {
	In       io.Reader
	Out, Err io.Writer // of ForPeople
	Socket   string
	Output   string // "", json, wide
	Version  string // of this program

	client      *client.Client
	context     string // of --context
	socketGiven func() bool
	notes       prefixNotes
}

// API returns the client of the agent that the flags or the context choose.
func (c *Env) API() *client.Client {
	if c.client == nil {
		c.client = c.connect()
	}
	return c.client
}

// Control returns the client of the managers' API.
func (c *Env) Control() rpc.ControlClient { return c.API().Control }

// Node returns the client of the API for tasks, images and volumes on a node.
func (c *Env) Node() rpc.NodeClient { return c.API().Node }

// Local returns the client of the agent's own API.
func (c *Env) Local() rpc.LocalClient { return c.API().Local }

// Nodes returns the named nodes, or all of them, and their names by ID.
func (c *Env) Nodes(ctx context.Context, refs ...string) ([]*shoalv1.NodeInfo, client.Names, error) {
	found, names, err := c.API().Nodes(ctx, refs...)
	FoundEach(c, "node", refs, found)
	return found, names, err
}

// Networks returns the named networks, or all of them, and their names by ID.
func (c *Env) Networks(ctx context.Context, refs ...string) ([]*shoalv1.Network, client.Names, error) {
	found, names, err := c.API().Networks(ctx, refs...)
	FoundEach(c, "network", refs, found)
	return found, names, err
}

// Services returns the named services, or all of them.
func (c *Env) Services(ctx context.Context, refs ...string) ([]*shoalv1.Service, error) {
	found, err := c.API().Services(ctx, refs...)
	for i := range min(len(refs), len(found)) {
		c.FoundService(refs[i], found[i])
	}
	return found, err
}

// Addresses returns the named floating addresses, or all of them.
func (c *Env) Addresses(ctx context.Context, refs ...string) ([]*shoalv1.Address, error) {
	found, err := c.API().Addresses(ctx, refs...)
	FoundEach(c, "address", refs, found)
	return found, err
}

// Tasks returns the tasks that req selects.
func (c *Env) Tasks(ctx context.Context, req *shoalv1.ListTasksRequest) ([]*shoalv1.Task, error) {
	return c.API().Tasks(ctx, req)
}

// Task finds a task by name or ID.
func (c *Env) Task(ctx context.Context, ref string) (*shoalv1.Task, error) {
	t, err := c.API().Task(ctx, ref)
	c.Found("task", ref, t.GetId(), t.GetName())
	return t, err
}

// RunningTask finds a task as [client.Client.RunningTask] does.
func (c *Env) RunningTask(ctx context.Context, ref string) (*shoalv1.Task, error) {
	t, err := c.API().RunningTask(ctx, ref)
	c.Found("task", ref, t.GetId(), t.GetName())
	return t, err
}

// Self returns the ID of the node whose agent answers, or "" while it is in no cluster.
func (c *Env) Self(ctx context.Context) (string, error) {
	info, err := c.Local().Info(ctx, &shoalv1.InfoRequest{})
	if err != nil {
		return "", err
	}
	return info.Node.GetId(), nil
}
