package engine

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"

	"connectrpc.com/connect"

	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/internal/api/client"
	"github.com/shoalnet/shoal/internal/api/rpc"
	"github.com/shoalnet/shoal/spec"
)

// cluster stands for the agent and the managers. Its tasks run as soon as they are made.
type cluster struct {
	rpc.ControlClient
	rpc.LocalClient

	mu    sync.Mutex
	free  string // the address that it offers
	tasks []*shoalv1.Task
	away  int // calls that fail as if the agent were just starting
}

func (c *cluster) Info(context.Context, *shoalv1.InfoRequest) (*shoalv1.InfoResponse, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.away > 0 {
		c.away--
		return nil, connect.NewError(connect.CodeUnavailable, errors.New("the agent is starting"))
	}
	return &shoalv1.InfoResponse{Cluster: "c", Node: &shoalv1.NodeInfo{Id: "n1", Name: "node1"}}, nil
}

func (c *cluster) OfferAddress(context.Context, *shoalv1.OfferAddressRequest) (*shoalv1.OfferAddressResponse, error) {
	return &shoalv1.OfferAddressResponse{Addr: c.free}, nil
}

func (c *cluster) ListAttached(_ context.Context, r *shoalv1.ListAttachedRequest) (*shoalv1.ListAttachedResponse, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	tasks := slices.DeleteFunc(slices.Clone(c.tasks), func(t *shoalv1.Task) bool { return r.GetTask() != "" && r.GetTask() != t.GetId() })
	return &shoalv1.ListAttachedResponse{Tasks: tasks}, nil
}

func (c *cluster) ChangeAttached(_ context.Context, r *shoalv1.ChangeAttachedRequest) (*shoalv1.ChangeAttachedResponse, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if r.GetCreate() != nil {
		t, err := c.create(r.GetCreate())
		return &shoalv1.ChangeAttachedResponse{Task: t}, err
	}
	on, off := r.GetConnect(), r.GetDisconnect()
	for _, t := range c.tasks {
		switch t.GetId() {
		case on.GetTarget():
			t.Attachments = append(t.Attachments, &shoalv1.Attachment{Network: on.GetNetwork(), Addrs: on.GetAddrs(), Iface: on.GetIface()})
		case off.GetTarget():
			t.Attachments = slices.DeleteFunc(t.GetAttachments(), func(a *shoalv1.Attachment) bool { return a.GetNetwork() == off.GetNetwork() })
		}
	}
	c.tasks = slices.DeleteFunc(c.tasks, func(t *shoalv1.Task) bool { return t.GetId() == r.GetRemove() })
	return &shoalv1.ChangeAttachedResponse{}, nil
}

func (c *cluster) create(r *shoalv1.CreateTaskRequest) (*shoalv1.Task, error) {
	at := r.GetNetworks()[0]
	for _, t := range c.tasks {
		for _, a := range t.GetAttachments() {
			if slices.Equal(a.GetAddrs(), at.GetAddrs()) {
				return nil, connect.NewWireError(connect.CodeFailedPrecondition, fmt.Errorf("address %s is taken by task %s", at.GetAddrs()[0], t.GetName()))
			}
		}
	}
	t := &shoalv1.Task{Id: r.GetName() + "-id", Name: r.GetName(), Spec: r.GetSpec(), Ports: r.GetPorts(), Desired: spec.DesiredRunning,
		Status:      &shoalv1.TaskStatus{State: spec.TaskRunning.String()},
		Attachments: []*shoalv1.Attachment{{Network: at.GetNetwork(), Addrs: at.GetAddrs(), Iface: at.GetIface(), Mac: at.GetMac()}}}
	c.tasks = append(c.tasks, t)
	return t, nil
}

// text is what the cluster has attached, one task a line.
func (c *cluster) text() string {
	c.mu.Lock()
	defer c.mu.Unlock()
	var out []string
	for _, t := range c.tasks {
		line := t.Name
		for _, a := range t.Attachments {
			line += fmt.Sprintf(" %s=%s,%s", a.Network, a.Addrs[0], a.Iface)
		}
		for _, p := range t.Ports {
			line += fmt.Sprintf(" %d:%d/%s", p.Published, p.Target, p.Protocol)
		}
		out = append(out, line)
	}
	return strings.Join(out, "\n")
}

func newCluster() *cluster { return &cluster{free: "10.1.0.14"} }

func newEngine(t *testing.T, c *cluster, dir string) *Engine {
	t.Helper()
	e, err := New(Config{Client: &client.Client{Control: c, Local: c}, Driver: "shoal", Plugin: filepath.Join(dir, "shoal.sock"), Dir: dir, Log: slog.New(slog.DiscardHandler)})
	if err != nil {
		t.Fatal(err)
	}
	return e
}
