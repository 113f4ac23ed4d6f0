package world

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net/netip"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"

	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/internal/api/client"
	"github.com/shoalnet/shoal/internal/testkit/fleet/sim"
)

// worlds numbers the worlds of this process. Each simulated one has its own /24.
var worlds atomic.Uint32

// Simulate starts machines whose agents run in this process. The first of them become managers, and the others
// workers. With no managers, the machines are in no cluster.
func Simulate(ctx context.Context, nodes, managers int, equip ...func(*sim.Machine)) (*World, error) {
	return simulate(ctx, nodes, managers, &shoalv1.InitRequest{}, append(equip, WithWireGuard))
}

// SimulateUnencrypted is Simulate with --encrypt=false. Its machines have WireGuard only if they are equipped with it.
func SimulateUnencrypted(ctx context.Context, nodes, managers int, equip ...func(*sim.Machine)) (*World, error) {
	return simulate(ctx, nodes, managers, &shoalv1.InitRequest{Unencrypted: true}, equip)
}

// WithWireGuard equips a machine with WireGuard.
func WithWireGuard(m *sim.Machine) { m.WireGuard.Store(true) }

func simulate(ctx context.Context, nodes, managers int, cluster *shoalv1.InitRequest, equip []func(*sim.Machine)) (_ *World, err error) {
	w := &World{Registry: &sim.Registry{}, program: []byte("simulated")}
	if w.Dir, err = os.MkdirTemp(memory, "w"); err != nil {
		return nil, err
	}
	public := &sim.Switch{}
	w.serve = func(at netip.AddrPort, on bool) error {
		public.Serve(at, on)
		return nil
	}
	var logs []*os.File
	w.close = func() (err error) {
		for i, n := range w.Nodes {
			off := n.PowerOff()
			if i >= nodes {
				off = nil // the agent of a copy may have refused to run, and ends with its reason
			}
			err = errors.Join(err, off, n.HarmDisk(sim.Sound), logs[i].Close())
		}
		return err
	}
	defer func() {
		if err != nil {
			err = errors.Join(err, w.Close())
		}
	}()
	w.copy = func(n *Node, at netip.Addr) error {
		log, err := os.Create(filepath.Join(w.Dir, n.Name+"c.log"))
		if err != nil {
			return err
		}
		m, err := n.Machine.(*sim.Machine).Copy(at, slog.New(slog.NewTextHandler(log, nil)))
		if err != nil {
			return errors.Join(err, log.Close())
		}
		logs = append(logs, log)
		w.Nodes = append(w.Nodes, &Node{Machine: m, Name: n.Name + "c", Addr: at, API: client.New(m.Socket()), log: log.Name()})
		return m.Start()
	}
	number := worlds.Add(1)
	for i := 1; i <= nodes; i++ {
		name, addr := fmt.Sprintf("node%d", i), netip.AddrFrom4([4]byte{100, 64 + byte(number>>8), byte(number), byte(i)})
		log, err := os.Create(filepath.Join(w.Dir, name+".log"))
		if err != nil {
			return nil, err
		}
		m := &sim.Machine{Name: name, Addr: addr, Dir: w.Dir, Registry: w.Registry, Switch: public, Log: slog.New(slog.NewTextHandler(log, nil))}
		for _, f := range equip {
			f(m)
		}
		logs = append(logs, log)
		w.Nodes = append(w.Nodes, &Node{Machine: m, Name: name, Addr: addr, API: client.New(m.Socket()), log: log.Name()})
		if err := m.Start(); err != nil {
			return nil, err
		}
	}
	if managers == 0 {
		return w, nil
	}
	first := w.Nodes[0]
	if _, err := first.API.Local.Init(ctx, cluster); err != nil {
		return nil, err
	}
	for i, n := range w.Nodes[1:] {
		if err := w.Join(ctx, n, first, i+1 < managers); err != nil {
			return nil, err
		}
	}
	return w, Await(ctx, func() error { return w.ready(ctx) })
}

// Join adds a node to the cluster of a manager.
func (w *World) Join(ctx context.Context, n, by *Node, manager bool) error {
	role := "worker"
	if manager {
		role = "manager"
	}
	r := w.Run(ctx, Command{Node: by, Args: []string{"shoal", "token", "show", "-q", role}})
	if r.Code != 0 {
		return r.Err()
	}
	_, err := n.API.Local.Join(ctx, &shoalv1.JoinRequest{Remote: by.Addr.String(), Token: strings.TrimSpace(r.Stdout)})
	return err
}

// ready returns nil when all nodes can run containers, all managers vote, and the cluster has all features.
func (w *World) ready(ctx context.Context) error {
	nodes, _, err := w.Nodes[0].API.Nodes(ctx)
	if err != nil {
		return err
	}
	for _, n := range nodes {
		if n.Status != "ready" || !n.Containers || n.Role == "manager" && !n.Voter {
			return fmt.Errorf("%s isn't ready: %v", n.Name, n)
		}
	}
	for _, n := range w.Nodes {
		info, err := n.API.Local.Info(ctx, &shoalv1.InfoRequest{})
		if err != nil {
			return err
		}
		if info.GetClusterLevel() < info.GetLevel() {
			return fmt.Errorf("%s is at feature level %d", n.Name, info.ClusterLevel)
		}
	}
	return nil
}
