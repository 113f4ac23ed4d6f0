package world

import (
	"errors"
	"net/netip"
	"slices"
	"time"

	"github.com/shoalnet/shoal/internal/lab"
	"github.com/shoalnet/shoal/internal/testkit/clockstep"
	"github.com/shoalnet/shoal/internal/testkit/fleet/sim"
)

// This file leaves the machines of a lab half-dead.

// diskBytes is the size of each node's disk in a lab.
const diskBytes = 256 << 20

func (m *labMachine) find(match func(lab.Node) bool) lab.Node {
	nodes := m.lab.Nodes()
	return nodes[slices.IndexFunc(nodes, match)]
}

func (m *labMachine) Drop(to netip.Addr, port uint16) error {
	c := lab.Cut{From: m.node.Name, To: m.find(func(n lab.Node) bool { return n.Addr == to }).Name, Port: port}
	m.cuts = append(m.cuts, c)
	return m.lab.Cut(m.ctx, c)
}

func (m *labMachine) Reconnect() error {
	cuts := m.cuts
	m.cuts = nil
	if len(cuts) == 0 {
		return nil
	}
	return m.lab.Uncut(m.ctx, cuts...)
}

// HarmDisk boots the machine to repair a read-only disk.
func (m *labMachine) HarmDisk(state sim.Disk) (err error) {
	if !m.hasDisk {
		return errors.ErrUnsupported
	}
	switch name := m.node.Name; m.disk {
	case sim.Stalled:
		err = m.lab.ResumeDisk(name)
	case sim.Full:
		err = m.lab.FreeDisk(name)
	case sim.ReadOnly:
		err = m.lab.RepairDisk(m.ctx, name)
	default:
	}
	harm := map[sim.Disk]func(string) error{sim.Stalled: m.lab.StallDisk, sim.Full: m.lab.FillDisk, sim.ReadOnly: m.lab.BreakDisk}[state]
	m.disk = state
	if err != nil || harm == nil {
		return err
	}
	return harm(m.node.Name)
}

func (m *labMachine) stepClock(offset time.Duration) error {
	err := clockstep.Set(m.find(func(n lab.Node) bool { return n.Name == m.node.Name }).PID, offset)
	if errors.Is(err, clockstep.ErrUnsupported) {
		return errors.ErrUnsupported
	}
	return err
}

// bootCopy starts a copy of the machine at an address.
func (m *labMachine) bootCopy(addr netip.Addr) (lab.Node, error) {
	if addr == m.node.Addr {
		addr = netip.Addr{}
	}
	if !addr.IsValid() || len(m.cuts) > 0 {
		if err := m.lab.Cut(m.ctx, lab.Cut{From: m.node.Name}, lab.Cut{To: m.node.Name}); err != nil {
			return lab.Node{}, err
		}
	}
	return m.lab.BootCopy(m.ctx, m.node.Name, addr)
}
