package main

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"syscall"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/shoalnet/shoal/internal/feature/mesh"
	meshprocess "github.com/shoalnet/shoal/internal/feature/mesh/process"
	"github.com/shoalnet/shoal/internal/kernel/nl"
	"github.com/shoalnet/shoal/spec"
)

// This file runs the mesh's processes without agents.

const meshPort = 7900

// bareMesh is a mesh without agents. Node N has the index N-1.
type bareMesh struct {
	kernel    bool // its WireGuard is the kernel's
	dir       string
	places    []place
	processes []mesh.Process
	pids      []int
}

// bareNode is what a process starts with.
type bareNode struct {
	Self   mesh.Self
	Kernel bool
}

func (n bareNode) open(dir string) (mesh.Process, error) {
	settings := meshprocess.Settings{Instance: "bench", WireGuard: "userspace"}
	if n.Kernel {
		settings.WireGuard = "kernel"
	}
	return meshprocess.NewLauncher(dir, settings).Open(n.Self)
}

// launchMesh starts a process in the caller's namespace, for the node that standard input describes.
func launchMesh(dir string) error {
	var self bareNode
	if err := json.NewDecoder(os.Stdin).Decode(&self); err != nil {
		return err
	}
	p, err := self.open(dir)
	if err != nil {
		return err
	}
	return p.Close()
}

// start runs a node in each place. The first ones are relays, at the given addresses. It returns when each node has a
// way to each relay. Call stop also if it fails.
func (m *bareMesh) start(ctx context.Context, relays ...netip.Addr) (err error) {
	if m.dir, err = os.MkdirTemp("/run", "shoal-bench-mesh"); err != nil {
		return err
	}
	nodes := make([]mesh.Node, len(m.places))
	m.processes, m.pids = make([]mesh.Process, len(m.places)), make([]int, len(m.places))
	if err := inParallel(len(m.places), func(i int) (err error) {
		self := mesh.Self{Cluster: "bench", Number: i + 1, Key: newKey(), Port: meshPort}
		nodes[i] = mesh.Node{Number: self.Number, Key: self.Key.Public(), Relay: i < len(relays)}
		if nodes[i].Relay {
			nodes[i].Endpoints = []netip.AddrPort{netip.AddrPortFrom(relays[i], meshPort)}
		}
		m.processes[i], m.pids[i], err = m.places[i].openMesh(ctx, m.dirOf(i), bareNode{self, m.kernel})
		return err
	}); err != nil {
		return err
	}
	for _, p := range m.processes {
		if err := p.SetNodes(nodes); err != nil {
			return err
		}
	}
	for i := len(relays); i < len(nodes); i++ {
		for relay := range relays {
			if err := eventually(ctx, func() error { return m.isDirect(i, relay) }); err != nil {
				return err
			}
		}
	}
	return nil
}

// openMesh starts a process in the namespace, and connects to it. Only a launcher that runs there can start it.
func (p place) openMesh(ctx context.Context, dir string, self bareNode) (_ mesh.Process, pid int, _ error) {
	program, err := os.Executable()
	if err = errors.Join(err, ctx.Err()); err != nil {
		return nil, 0, err
	}
	text, _ := json.Marshal(self) // plain values
	cmd := p.plain(program, "-launch-mesh", dir)
	cmd.Stdin = bytes.NewReader(text)
	if out, err := cmd.CombinedOutput(); err != nil {
		return nil, 0, fmt.Errorf("start the mesh in %s: %w: %s", p, err, out)
	}
	// Open would start another process in this program's namespace if the first had ended.
	pids, err := meshprocess.PIDs(dir)
	if err != nil || len(pids) != 1 {
		return nil, 0, fmt.Errorf("%s has the mesh processes %v, want one: %w", p, pids, err)
	}
	process, err := self.open(dir)
	return process, pids[0], err
}

// inParallel calls fn with 0 to count-1. Most of such work is waiting for the kernel.
func inParallel(count int, fn func(int) error) error {
	var g errgroup.Group
	g.SetLimit(16)
	for i := range count {
		g.Go(func() error { return fn(i) })
	}
	return g.Wait()
}

func (m *bareMesh) dirOf(node int) string { return filepath.Join(m.dir, strconv.Itoa(node)) }

func (m *bareMesh) stop() error {
	if m.dir == "" {
		return nil
	}
	for _, p := range m.processes {
		if p != nil {
			_ = p.Close() // its process is killed next
		}
	}
	pids, err := meshprocess.PIDs(m.dir)
	for _, pid := range pids {
		err = errors.Join(err, syscall.Kill(pid, syscall.SIGKILL))
	}
	return errors.Join(err, os.RemoveAll(m.dir))
}

// isDirect returns an error unless one node sends to another by UDP, without a relay.
func (m *bareMesh) isDirect(from, to int) error {
	r, err := m.processes[from].Report()
	if err == nil && !slices.ContainsFunc(r.Ways, func(w mesh.Way) bool { return w.Number == to+1 && w.Kind <= mesh.Direct }) {
		err = fmt.Errorf("node %d has no direct way to node %d: %+v", from+1, to+1, r.Ways)
	}
	return err
}

// knock sends one node's packet to another, and waits for the answer.
func (m *bareMesh) knock(ctx context.Context, from, to int) error {
	return m.places[from].knock(ctx, spec.MeshAddr(to+1))
}

// knock waits for one round trip to an address: a connection to a closed port, and its refusal.
func (p place) knock(ctx context.Context, to netip.Addr) error {
	const closedPort = 9
	ctx, cancel := context.WithTimeout(ctx, 30*time.Second)
	defer cancel()
	c, err := nl.Dial(ctx, string(p), "tcp", netip.AddrPortFrom(to, closedPort))
	if err == nil {
		return c.Close()
	}
	if errors.Is(err, syscall.ECONNREFUSED) {
		return nil
	}
	return fmt.Errorf("no answer of %s in %s: %w", to, p, err)
}
