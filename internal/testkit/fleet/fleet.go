// Package fleet runs many agents in one process. They are the agents of any node, with
// their own addresses, sockets, certificates and files; only their kernels and programs are
// not real.
package fleet

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net/netip"
	"path/filepath"
	"sync"
	"time"

	"github.com/shoalnet/shoal/agent"
	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/gossip"
	"github.com/shoalnet/shoal/internal/api/rpc"
	"github.com/shoalnet/shoal/internal/base/sleep"
	"github.com/shoalnet/shoal/internal/peer"
	"github.com/shoalnet/shoal/internal/runtime"
)

// Node is one agent.
type Node struct {
	Name   string
	Addr   netip.Addr
	Socket string
	Local  rpc.LocalClient

	config    agent.Config
	agent     *agent.Agent
	wires     *wires
	balancers *balancers
}

// Config is what the agents of a fleet have in common.
type Config struct {
	Dir        string // for their files and sockets
	LargeAbove int    // see agent.Config
	CPUs       int    // that each machine says it has
	// Calm agents ping once a second instead of four times, and look at their kernels, which never
	// change by themselves, twice a minute instead of every second. Two cores have no time for more.
	Calm bool
	Log  *slog.Logger

	ControlPort, GossipPort int            // 0: the default
	Images                  runtime.Images // nil: tasks have no images

	// Equip adds to an agent's configuration, as package sim does. It may be nil.
	Equip func(*agent.Config)
}

// New prepares an agent with an address of this machine.
func New(name string, addr netip.Addr, cfg Config) (*Node, error) {
	kernel := &wires{balancers: &balancers{}}
	n := &Node{Name: name, Addr: addr, Socket: filepath.Join(cfg.Dir, name+".sock"), wires: kernel, balancers: kernel.balancers}
	var poll, ping time.Duration
	if cfg.Calm {
		poll, ping = 30*time.Second, time.Second
	}
	n.config = agent.Config{
		NodeName: name, DataDir: filepath.Join(cfg.Dir, name), Socket: n.Socket, Instance: "shoal",
		ControlPort: cmp.Or(cfg.ControlPort, agent.DefaultControlPort), Images: cfg.Images,
		GossipPort:    cmp.Or(cfg.GossipPort, agent.DefaultGossipPort),
		AdvertiseAddr: addr.String(), Version: "fleet", Runtime: newMachine(addr, kernel), Overlay: kernel, VIP: n.balancers,
		Cleanup:    func() error { return nil },
		HostRoutes: func() []netip.Prefix { return nil }, Upstreams: func() []netip.AddrPort { return nil }, SearchDomains: func() []string { return nil },
		Log: cfg.Log.With("on", name), LargeAbove: cfg.LargeAbove, CPUs: cfg.CPUs, Poll: poll, Gossip: gossip.Tuning{PingInterval: ping},
	}
	if cfg.Equip != nil {
		cfg.Equip(&n.config)
	}
	if err := n.Renew(); err != nil {
		return nil, err
	}
	n.Local = rpc.NewLocalClient(peer.UnixClient(n.Socket), "http://shoal")
	return n, nil
}

// Renew prepares the next agent after Run has returned. It finds the same kernel and programs.
func (n *Node) Renew() (err error) {
	n.agent, err = agent.New(n.config)
	return err
}

// Run runs the agent until ctx ends.
func (n *Node) Run(ctx context.Context) error { return n.agent.Run(ctx) }

// answers waits until the agent does.
func (n *Node) answers(ctx context.Context) error {
	for {
		_, err := n.Local.Info(ctx, &shoalv1.InfoRequest{})
		if err == nil || !sleep.For(ctx, 10*time.Millisecond) {
			return err
		}
	}
}

// Heard tells how much a node has heard of the cluster.
type Heard = agent.Heard

// Heard returns how much the node has heard of the cluster.
func (n *Node) Heard() Heard { return n.agent.Heard() }

// Init makes an unencrypted cluster of the node.
func (n *Node) Init(ctx context.Context) error {
	if err := n.answers(ctx); err != nil {
		return err
	}
	_, err := n.Local.Init(ctx, &shoalv1.InitRequest{Unencrypted: true})
	return err
}

// Join has the node join the cluster of a manager.
func (n *Node) Join(ctx context.Context, manager netip.Addr, token string) error {
	if err := n.answers(ctx); err != nil {
		return err
	}
	_, err := n.Local.Join(ctx, &shoalv1.JoinRequest{Remote: manager.String(), Token: token})
	return err
}

// Fleet is many nodes.
type Fleet struct {
	Nodes  []*Node
	cancel context.CancelFunc
	wg     sync.WaitGroup
	mu     sync.Mutex
	errs   []error
}

// Start starts count agents, numbered from first, with the addresses of base from there on.
func Start(ctx context.Context, base netip.Addr, first, count int, cfg Config) (*Fleet, error) {
	ctx, cancel := context.WithCancel(ctx)
	f := &Fleet{cancel: cancel}
	for i := first; i < first+count; i++ {
		n, err := New(fmt.Sprintf("n%d", i), At(base, i), cfg)
		if err != nil {
			return nil, errors.Join(err, f.Stop())
		}
		f.Nodes = append(f.Nodes, n)
		f.wg.Go(func() {
			if err := n.Run(ctx); err != nil {
				f.mu.Lock()
				f.errs = append(f.errs, fmt.Errorf("%s: %w", n.Name, err))
				f.mu.Unlock()
			}
		})
	}
	return f, nil
}

// At is the address of node i.
func At(base netip.Addr, i int) netip.Addr {
	b := base.As4()
	n := int(b[2])<<8 + int(b[3]) + i
	b[2], b[3] = byte(n>>8), byte(n)
	return netip.AddrFrom4(b)
}

// Stop ends all agents, and returns why some had ended before.
func (f *Fleet) Stop() error {
	f.cancel()
	f.wg.Wait()
	f.mu.Lock()
	defer f.mu.Unlock()
	return errors.Join(f.errs...)
}
