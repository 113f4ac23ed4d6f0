package client

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"

	"connectrpc.com/connect"

	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/internal/api/rpc"
	"github.com/shoalnet/shoal/internal/base/sleep"
	"github.com/shoalnet/shoal/spec"
)

// ErrNoCluster tells that the agent's node is in no cluster.
var ErrNoCluster = errors.New("this node is in no cluster: create one with 'shoal init', or join one with 'shoal join'")

// Attacher puts containers of other programs (spec.Owner) on networks. It acts for the agent's
// node, which may be a worker. Its calls wait for a leader until their context ends.
type Attacher struct {
	calls rpc.ControlClient
	node  string
}

// Attacher returns an Attacher, or ErrNoCluster.
func (c *Client) Attacher(ctx context.Context) (*Attacher, error) {
	info, err := c.Local.Info(ctx, &shoalv1.InfoRequest{})
	if err != nil {
		return nil, err
	}
	a := &Attacher{c.Control, info.GetNode().GetId()}
	if info.GetCluster() == "" || a.node == "" {
		return nil, ErrNoCluster
	}
	return a, nil
}

// persist repeats a call while the agent or the leader is unreachable.
func persist[Req, Resp any](ctx context.Context, call func(context.Context, *Req) (*Resp, error), req *Req) (*Resp, error) {
	var last error
	for {
		resp, err := call(ctx, req)
		switch {
		case err == nil:
			return resp, nil
		case ctx.Err() != nil:
			return nil, cmp.Or(last, err) // the earlier error says more than a timeout
		case !IsRetryable(err) || !sleep.For(ctx, reAsk):
			return nil, err
		}
		last = err
	}
}

// Network returns a network, or why the node can't attach containers to it.
func (a *Attacher) Network(ctx context.Context, ref string) (*shoalv1.Network, error) {
	resp, err := persist(ctx, a.calls.ListAttachable, &shoalv1.ListAttachableRequest{Node: a.node, Ref: ref})
	if err != nil {
		return nil, err
	}
	if ref == "" || len(resp.GetNetworks()) != 1 {
		return nil, fmt.Errorf("no such network: %q", ref)
	}
	return resp.GetNetworks()[0], nil
}

// Networks returns the networks to which the node may attach containers, and the list's version.
// While that version is seen, it waits some seconds for a change.
func (a *Attacher) Networks(ctx context.Context, seen string) ([]*shoalv1.Network, string, error) {
	resp, err := persist(ctx, a.calls.ListAttachable, &shoalv1.ListAttachableRequest{Node: a.node, Seen: seen})
	return resp.GetNetworks(), resp.GetVersion(), err
}

// Offer returns a free address of a subnet without allocating it, or "" if the subnet is full.
func (a *Attacher) Offer(ctx context.Context, network, subnet string) (string, error) {
	resp, err := persist(ctx, a.calls.OfferAddress, &shoalv1.OfferAddressRequest{Node: a.node, Network: network, Subnet: subnet})
	return resp.GetAddr(), err
}

// Tasks returns the node's containers whose owners have the fields that are set in like.
func (a *Attacher) Tasks(ctx context.Context, like spec.Owner) ([]*shoalv1.Task, error) {
	resp, err := persist(ctx, a.calls.ListAttached, &shoalv1.ListAttachedRequest{Node: a.node, Owner: &shoalv1.Owner{Kind: like.Kind, Id: like.ID, Netns: like.Netns}})
	return resp.GetTasks(), err
}

func (a *Attacher) change(ctx context.Context, req *shoalv1.ChangeAttachedRequest) (*shoalv1.ChangeAttachedResponse, error) {
	req.Node = a.node
	return persist(ctx, a.calls.ChangeAttached, req)
}

// Create attaches a container to its first network.
func (a *Attacher) Create(ctx context.Context, req *shoalv1.CreateTaskRequest) (*shoalv1.Task, error) {
	req.Id, req.Node = spec.NewID(), a.node
	resp, err := a.change(ctx, &shoalv1.ChangeAttachedRequest{Change: &shoalv1.ChangeAttachedRequest_Create{Create: req}})
	return resp.GetTask(), err
}

// Connect attaches a container to a further network, given by its ID.
func (a *Attacher) Connect(ctx context.Context, req *shoalv1.ConnectNetworkRequest) error {
	_, err := a.change(ctx, &shoalv1.ChangeAttachedRequest{Change: &shoalv1.ChangeAttachedRequest_Connect{Connect: req}})
	if connect.CodeOf(err) == connect.CodeAlreadyExists { // perhaps by a call whose answer was lost
		t, _ := a.Await(ctx, req.GetTarget(), func(*shoalv1.Task) bool { return true })
		if at := AttachmentOn(t, req.GetNetwork()); at != nil && at.GetIface() == req.GetIface() {
			return nil
		}
	}
	return err
}

// Rename gives a container's task another name.
func (a *Attacher) Rename(ctx context.Context, id, name string) error {
	_, err := a.change(ctx, &shoalv1.ChangeAttachedRequest{Change: &shoalv1.ChangeAttachedRequest_Rename{Rename: &shoalv1.RenameTaskRequest{Ref: id, Name: name}}})
	return err
}

// Describe tells the managers what is known of a container. It returns why aliases were left out.
func (a *Attacher) Describe(ctx context.Context, id string, known *shoalv1.Attached) ([]string, error) {
	resp, err := a.change(ctx, &shoalv1.ChangeAttachedRequest{Change: &shoalv1.ChangeAttachedRequest_Update{Update: &shoalv1.UpdateTaskRequest{Ref: id, Attached: known}}})
	return resp.GetRefused(), err
}

// Remove takes a container off all networks, and waits until its addresses are free.
func (a *Attacher) Remove(ctx context.Context, id string) error {
	_, err := a.change(ctx, &shoalv1.ChangeAttachedRequest{Change: &shoalv1.ChangeAttachedRequest_Remove{Remove: id}})
	if err != nil && connect.CodeOf(err) != connect.CodeNotFound {
		return err
	}
	_, err = a.Await(ctx, id, func(*shoalv1.Task) bool { return false })
	return err
}

// Detach takes a container off a network (ID), and waits until its address is free. It removes
// the task with its last network.
func (a *Attacher) Detach(ctx context.Context, t *shoalv1.Task, network string) error {
	others := func(t *shoalv1.Task) bool {
		return slices.ContainsFunc(t.GetAttachments(), func(x *shoalv1.Attachment) bool { return x.GetNetwork() != network && x.GetLeaving() == 0 })
	}
	id := t.GetId()
	if others(t) && !Over(t) {
		_, err := a.change(ctx, &shoalv1.ChangeAttachedRequest{Change: &shoalv1.ChangeAttachedRequest_Disconnect{Disconnect: &shoalv1.DisconnectNetworkRequest{Network: network, Target: id}}})
		if err != nil && connect.CodeOf(err) != connect.CodeNotFound {
			return err
		}
		t, err = a.Await(ctx, id, func(t *shoalv1.Task) bool {
			return !slices.ContainsFunc(t.GetAttachments(), func(x *shoalv1.Attachment) bool { return x.GetNetwork() == network })
		})
		if err != nil || t == nil || others(t) { // else its other networks went at the same time
			return err
		}
	}
	return a.Remove(ctx, id)
}

// Await waits until done is true of a container's task, and returns the task, or nil if it is gone.
func (a *Attacher) Await(ctx context.Context, id string, done func(*shoalv1.Task) bool) (*shoalv1.Task, error) {
	var t *shoalv1.Task
	for {
		resp, err := persist(ctx, a.calls.ListAttached, &shoalv1.ListAttachedRequest{Node: a.node, Task: id, Seen: t.GetVersion()})
		if err != nil || len(resp.GetTasks()) == 0 {
			return nil, err
		}
		if t = resp.GetTasks()[0]; done(t) {
			return t, nil
		}
		if Over(t) && t.GetDesired() == spec.DesiredRunning {
			return nil, errors.New(cmp.Or(t.GetStatus().GetMessage(), "the container's network namespace is gone"))
		}
	}
}

// AwaitWired waits until a container can use a network (ID).
func (a *Attacher) AwaitWired(ctx context.Context, id, network string) (*shoalv1.Task, error) {
	t, err := a.Await(ctx, id, func(t *shoalv1.Task) bool {
		at := AttachmentOn(t, network)
		return at != nil && t.GetStatus().GetState() == spec.TaskRunning.String() && at.GetJoined() <= t.GetStatus().GetWired()
	})
	if err == nil && t == nil {
		err = errors.New("the container ended, or was taken off the network, while it was being attached")
	}
	return t, err
}

// Over reports whether a task has ended or is ending. A lost task may come back with its node.
func Over(t *shoalv1.Task) bool {
	return t.GetDesired() != spec.DesiredRunning || Ended(t) && t.GetStatus().GetState() != spec.TaskLost.String()
}

// AttachmentOn returns a task's attachment to a network (ID), or nil.
func AttachmentOn(t *shoalv1.Task, network string) *shoalv1.Attachment {
	for _, a := range t.GetAttachments() {
		if a.GetNetwork() == network && a.GetLeaving() == 0 {
			return a
		}
	}
	return nil
}
