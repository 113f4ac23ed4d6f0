package world

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"sync"

	"github.com/shoalnet/shoal/client"
	"github.com/shoalnet/shoal/internal/testkit/leftover"
	"github.com/shoalnet/shoal/lab"
)

var appProgram = sync.OnceValues(func() ([]byte, error) {
	if err := build(memory, "internal/tools/app"); err != nil {
		return nil, err
	}
	return os.ReadFile(filepath.Join(memory, "app"))
})

// Lab starts managers with the real kernel and containerd. It needs root. They reach no registry.
func Lab(ctx context.Context, nodes int) (_ *World, err error) {
	w := &World{}
	if w.program, err = appProgram(); err != nil {
		return nil, err
	}
	if w.Dir, err = os.MkdirTemp(memory, "w"); err != nil {
		return nil, err
	}
	name := fmt.Sprintf("d%dx%d", os.Getpid()%100_000, worlds.Add(1))
	release, err := leftover.Hold("lab", name)
	if err != nil {
		return nil, err
	}
	l, err := lab.Up(ctx, lab.Options{Name: name, Nodes: nodes, Managers: nodes, Containers: true, Binary: filepath.Join(binaries, "shoal")})
	if err != nil {
		release()
		return nil, err
	}
	w.close = func() error {
		err := l.Down(context.Background())
		if err == nil { // else the next run of the end-to-end tests removes it
			release()
		}
		return err
	}
	for _, n := range l.Nodes() {
		w.Nodes = append(w.Nodes, &Node{
			Machine: labMachine{ctx, l, n}, Name: n.Name, Addr: n.Addr, API: client.New(n.Socket),
			log: filepath.Join(n.Dir, "agent.log"), enter: []string{"nsenter", "--net=/run/netns/" + n.Netns},
		})
	}
	if err := Await(ctx, func() error { return w.ready(ctx) }); err != nil {
		return nil, errors.Join(err, w.Close())
	}
	return w, nil
}

type labMachine struct {
	ctx  context.Context
	lab  *lab.Lab
	node lab.Node
}

func (m labMachine) Socket() string       { return m.node.Socket }
func (m labMachine) DockerSocket() string { return filepath.Join(m.node.Dir, "run", "docker.sock") }
func (m labMachine) DataDir() string      { return filepath.Join(m.node.Dir, "data") }
func (m labMachine) Start() error         { return m.lab.Start(m.ctx, m.node.Name) }
func (m labMachine) StopAgent() error     { return m.lab.KillAgent(m.node.Name) }
func (m labMachine) PowerOff() error      { return m.lab.Kill(m.ctx, m.node.Name) }
