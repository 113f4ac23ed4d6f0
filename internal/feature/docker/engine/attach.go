package engine

import (
	"context"
	"errors"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/shoalnet/shoal/api"
	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/internal/api/client"
	"github.com/shoalnet/shoal/internal/base/sleep"
	"github.com/shoalnet/shoal/internal/kernel/nl"
	"github.com/shoalnet/shoal/spec"
)

// firstIface is the number of a container's first interface on Shoal's networks. The Engine numbers
// its own from eth0, and fails if that name is taken.
const firstIface = 100

// leaveTimeout bounds how long the Engine waits until a container's address is free.
const leaveTimeout = 10 * time.Second

// node returns what attaches containers on this node. While the agent starts, it waits.
func (e *Engine) node(ctx context.Context) (*client.Attacher, error) {
	for {
		node, err := e.cfg.Client.Attacher(ctx)
		if errors.Is(err, client.ErrNoCluster) || !client.IsRetryable(err) || !sleep.For(ctx, 200*time.Millisecond) {
			return node, err
		}
	}
}

// current returns the task of the container with a namespace, or nil. It first removes the tasks
// of containers that are gone, because these may hold the address or the ports.
func current(ctx context.Context, node *client.Attacher, netns string) (*shoalv1.Task, error) {
	all, err := node.Tasks(ctx, spec.Owner{Kind: spec.OwnerDocker})
	if err != nil {
		return nil, err
	}
	var task *shoalv1.Task
	for _, t := range all {
		o := t.GetSpec().GetOwner()
		ran := o.GetId() != filepath.Base(o.GetNetns()) // it got its container's ID
		switch {
		case o.GetNetns() == netns && !client.Over(t):
			task = t
		case o.GetNetns() == netns, ran && !nl.IsNamespace(o.GetNetns()):
			if err := node.Remove(ctx, t.GetId()); err != nil {
				return nil, err
			}
		}
	}
	return task, nil
}

// attach puts a container on a network, and returns its task's ID.
func (e *Engine) attach(ctx context.Context, ep endpoint, ports choices, netns string) (string, error) {
	node, err := e.node(ctx)
	if err != nil {
		return "", err
	}
	task, err := current(ctx, node, netns)
	if err != nil {
		return "", err
	}
	at := &shoalv1.NetworkAttachment{Network: ep.Network, Addrs: []string{ep.Addr}, Iface: iface(task, netns), Mac: strings.ToLower(ep.MAC)}
	if task == nil {
		task, err = createTask(ctx, node, at, ports, netns)
	} else if client.AttachmentOn(task, ep.Network) == nil {
		err = node.Connect(ctx, &shoalv1.ConnectNetworkRequest{Network: ep.Network, Target: task.GetId(), Addrs: at.GetAddrs(), Iface: at.GetIface(), Mac: at.GetMac()})
	}
	if err != nil {
		return "", err
	}
	if nl.IsNamespace(netns) {
		_, err = node.AwaitWired(ctx, task.GetId(), ep.Network)
	} else { // the Engine makes it after this call, and the agent must be waiting by then
		_, err = node.Await(ctx, task.GetId(), func(t *shoalv1.Task) bool { return t.GetStatus().GetState() != spec.TaskAssigned.String() })
	}
	if err != nil {
		ep.Task = task.GetId()
		return "", errors.Join(err, e.detach(context.WithoutCancel(ctx), ep))
	}
	return task.GetId(), nil
}

// createTask makes a container's task, with the first free port of each range.
func createTask(ctx context.Context, node *client.Attacher, at *shoalv1.NetworkAttachment, choices choices, netns string) (*shoalv1.Task, error) {
	id := filepath.Base(netns)
	for {
		ports, err := choices.ports()
		if err != nil {
			return nil, err
		}
		task, err := node.Create(ctx, &shoalv1.CreateTaskRequest{Name: "docker-" + id, Ports: api.Ports(ports), Networks: []*shoalv1.NetworkAttachment{at},
			Spec: api.TaskSpec(spec.TaskSpec{Owner: spec.Owner{Kind: spec.OwnerDocker, ID: id, Netns: netns}, AutoRemove: true})})
		if err == nil {
			return task, nil
		}
		if err := choices.avoid(err); err != nil {
			return nil, err
		}
	}
}

// iface is the name of a container's next interface. The container may have made some itself.
func iface(t *shoalv1.Task, netns string) string {
	for i := firstIface; ; i++ {
		name := "eth" + strconv.Itoa(i)
		if slices.ContainsFunc(t.GetAttachments(), func(a *shoalv1.Attachment) bool { return a.Iface == name }) {
			continue
		}
		if _, _, err := nl.DeviceAt(netns, name); err != nil {
			return name
		}
	}
}

// detach takes a container off a network, and its task away with the last.
func (e *Engine) detach(ctx context.Context, ep endpoint) error {
	ctx, cancel := context.WithTimeout(ctx, leaveTimeout)
	defer cancel()
	node, err := e.node(ctx)
	if err != nil {
		return err
	}
	t, err := node.Await(ctx, ep.Task, func(*shoalv1.Task) bool { return true })
	if t == nil {
		return err
	}
	return node.Detach(ctx, t, ep.Network)
}
