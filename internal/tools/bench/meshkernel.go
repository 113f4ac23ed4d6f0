package main

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/shoalnet/shoal/internal/feature/mesh"
	"github.com/shoalnet/shoal/internal/lab"
	"github.com/shoalnet/shoal/spec"
)

// guestStream is the MiB of one sample in a guest.
const guestStream = 10

// kernelMesh measures the kernel's WireGuard from node3 and node4 to node2. node1 relays for node4. The lab's agents are
// killed, because five idle ones would take much of a guest's only core.
func (b *bench) kernelMesh(ctx context.Context) (err error) {
	l, err := b.meshLab(ctx, lab.Options{Name: b.lab, Nodes: 4, NoInit: true})
	if err != nil {
		return err
	}
	m := bareMesh{kernel: true}
	defer func() { err = errors.Join(err, m.stop(), l.Down(context.WithoutCancel(ctx))) }()
	for _, n := range l.NodeList {
		m.places, err = append(m.places, place(n.Netns)), errors.Join(err, l.KillAgent(n.Name))
	}
	if err := errors.Join(err, l.Partition([]string{"node2"}, []string{"node4"}), m.start(ctx, l.NodeList[0].Addr)); err != nil {
		return err
	}
	const server, direct, relayed = 1, 2, 3
	from := tunnelEnd{m.places[direct], 0, 1, l.NodeList[direct].Addr, newKey()}
	to := tunnelEnd{m.places[server], 0, 2, l.NodeList[server].Addr, newKey()}
	if err := kernelTunnel(from, to); err != nil {
		return err
	}
	inner := spec.MeshAddr(server + 1).String()
	ways := []way{
		{"plain WireGuard", from.at, to.at, to.addr(), 81},
		{"mesh, direct", from.at, to.at, inner, 81},
		{"mesh, relayed", m.places[relayed], to.at, inner, 81},
	}
	end, err := b.serveAll(ways)
	defer end()
	if err != nil {
		return err
	}
	got := samples{}
	stream := func(w way) ([]float64, error) { return w.bulk(1, guestStream) }
	for r := range b.rounds {
		if err := errors.Join(got.round(r, ways, probe{[]string{oneStream}, stream}, probe{[]string{usualDelay}, way.latency}), ctx.Err()); err != nil {
			return err
		}
	}
	r, err := m.processes[server].Report()
	if err != nil {
		return err
	}
	for node, kind := range map[int]mesh.Kind{direct: mesh.LAN, relayed: mesh.Relayed} {
		if !slices.ContainsFunc(r.Ways, func(w mesh.Way) bool { return w.Number == node+1 && w.Kind == kind }) {
			return fmt.Errorf("node%d has another kind of way than was to be measured: %+v", node+1, r.Ways)
		}
	}
	fmt.Println(got.table("the kernel's WireGuard", ways, oneStream, usualDelay))
	return nil
}
