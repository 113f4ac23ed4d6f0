package world

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/shoalnet/shoal/internal/api/client"
	"github.com/shoalnet/shoal/internal/kernel/nl"
	"github.com/shoalnet/shoal/internal/lab"
	"github.com/shoalnet/shoal/internal/testkit/fleet/sim"
	"github.com/shoalnet/shoal/internal/testkit/leftover"
)

var appProgram = sync.OnceValues(func() ([]byte, error) {
	if err := build(memory, "internal/tools/app"); err != nil {
		return nil, err
	}
	return os.ReadFile(filepath.Join(memory, "app"))
})

// Lab starts the managers of an unencrypted cluster with the real kernel and containerd. It needs root. They reach no registry.
func Lab(ctx context.Context, nodes int) (*World, error) { return ReleaseLab(ctx, nodes, "") }

// ReleaseLab is Lab with another program than today's, unless that is empty.
func ReleaseLab(ctx context.Context, nodes int, program string) (_ *World, err error) {
	w := &World{Unsaved: 5 * time.Second}
	if w.program, err = appProgram(); err != nil {
		return nil, err
	}
	if w.Dir, err = os.MkdirTemp(memory, "w"); err != nil {
		return nil, err
	}
	if program != "" {
		if err := w.install(program); err != nil {
			return nil, err
		}
	}
	name := fmt.Sprintf("d%dx%d", os.Getpid()%100_000, worlds.Add(1))
	release, err := leftover.Hold("lab", name)
	if err != nil {
		return nil, err
	}
	options := lab.Options{Name: name, Nodes: nodes, Managers: nodes, Containers: true, Cards: lab.CardsVirtio,
		Binary: filepath.Join(cmp.Or(w.binaries, binaries), "shoal"), Unencrypted: true}
	if program == "" && lab.CanHaveDisks() == nil {
		options.DiskBytes = diskBytes
	}
	l, err := lab.Up(ctx, options)
	if err != nil {
		release()
		return nil, err
	}
	outside := &router{netns: strings.TrimSuffix(l.Nodes()[0].Netns, l.Nodes()[0].Name) + "underlay", servers: map[netip.AddrPort]net.Listener{}}
	w.serve = outside.serve
	w.close = func() error {
		outside.close()
		err := l.Down(context.Background())
		if err == nil { // else the next run of the end-to-end tests removes it
			release()
		}
		return err
	}
	power := &sync.Mutex{}
	add := func(n lab.Node) {
		w.Nodes = append(w.Nodes, &Node{
			Machine: &labMachine{ctx: ctx, lab: l, node: n, power: power, hasDisk: options.DiskBytes > 0},
			Name:    n.Name, Addr: n.Addr, API: client.New(n.Socket),
			log: filepath.Join(n.Dir, "agent.log"), enter: []string{"nsenter", "--net=/run/netns/" + n.Netns},
		})
	}
	w.copy = func(n *Node, at netip.Addr) error {
		c, err := n.Machine.(*labMachine).bootCopy(at)
		if err == nil {
			add(c)
		}
		return err
	}
	for _, n := range l.Nodes() {
		add(n)
	}
	if err := Await(ctx, func() error { return w.ready(ctx) }); err != nil {
		return nil, errors.Join(err, w.Close())
	}
	return w, nil
}

type labMachine struct {
	ctx   context.Context
	lab   *lab.Lab
	node  lab.Node
	power *sync.Mutex // a lab is for one goroutine

	cuts    []lab.Cut
	hasDisk bool
	disk    sim.Disk
}

func (m *labMachine) Socket() string       { return m.node.Socket }
func (m *labMachine) DockerSocket() string { return filepath.Join(m.node.Dir, "run", "docker.sock") }
func (m *labMachine) DataDir() string      { return filepath.Join(m.node.Dir, "data") }
func (m *labMachine) Start() error         { return m.lab.Start(m.ctx, m.node.Name) }
func (m *labMachine) StopAgent() error     { return m.lab.KillAgent(m.node.Name) }

func (m *labMachine) PowerOff() error {
	m.power.Lock()
	defer m.power.Unlock()
	return m.lab.PowerCut(m.ctx, m.node.Name)
}

func (m *labMachine) Has(addr netip.Addr) (has bool, _ error) {
	err := nl.Do(m.node.Netns, func() error {
		all, err := net.InterfaceAddrs()
		has = slices.ContainsFunc(all, func(a net.Addr) bool { return strings.HasPrefix(a.String(), addr.String()+"/") })
		return err
	})
	return has, err
}

// router runs servers in the namespace of a lab's switch. They close each connection.
type router struct {
	netns   string
	servers map[netip.AddrPort]net.Listener
	wg      sync.WaitGroup
}

func (r *router) serve(at netip.AddrPort, on bool) error {
	ln := r.servers[at]
	switch {
	case on == (ln != nil):
		return nil
	case !on:
		delete(r.servers, at)
		return ln.Close()
	}
	err := nl.Do(r.netns, func() (err error) {
		ln, err = net.Listen("tcp", at.String())
		return err
	})
	if err != nil {
		return err
	}
	r.servers[at] = ln
	r.wg.Go(func() {
		for conn, err := ln.Accept(); err == nil; conn, err = ln.Accept() {
			conn.Close()
		}
	})
	return nil
}

func (r *router) close() {
	for _, ln := range r.servers {
		ln.Close()
	}
	r.wg.Wait()
}
