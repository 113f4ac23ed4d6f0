package world

import (
	"errors"
	"fmt"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/shoalnet/shoal/internal/testkit/fleet/sim"
)

// This file has what leaves machines half-dead. A world that can't stage a harm returns errors.ErrUnsupported.

// Cut is a loss of packets between machines.
type Cut struct {
	From, To []*Node
	OneWay   bool   // the packets to From arrive
	Port     uint16 // only the packets to this port are lost; 0: all
}

// ParseCut reads the words NODE [NODE] [one-way|inbound] [port=NUMBER]. Without a second node, the cut concerns all
// others. With one-way it drops only the packets from the first node, and with inbound those to it.
func (w *World) ParseCut(words []string) (c Cut, _ error) {
	for i, word := range words {
		number, isPort := strings.CutPrefix(word, "port=")
		port, err := strconv.ParseUint(number, 10, 16)
		switch n := w.Node(word); {
		case n != nil && i == 0:
			c.From, c.To = []*Node{n}, slices.DeleteFunc(slices.Clone(w.Nodes), func(o *Node) bool { return o == n })
		case n != nil && i == 1 && n != c.From[0]:
			c.To = []*Node{n}
		case i > 0 && word == "one-way":
			c.OneWay = true
		case i > 0 && word == "inbound":
			c.From, c.To, c.OneWay = c.To, c.From, true
		case i > 0 && isPort && err == nil:
			c.Port = uint16(port)
		default:
			return c, fmt.Errorf("a cut can't have %q: it takes NODE [NODE] [one-way|inbound] [port=NUMBER]", word)
		}
	}
	return c, nil
}

// Cut drops packets until Heal.
func (w *World) Cut(c Cut) (err error) {
	for _, from := range c.From {
		for _, to := range c.To {
			err = errors.Join(err, from.Drop(to.Addr, c.Port))
			if !c.OneWay {
				err = errors.Join(err, to.Drop(from.Addr, c.Port))
			}
		}
	}
	return err
}

// Heal ends all cuts.
func (w *World) Heal() (err error) {
	for _, n := range w.Nodes {
		err = errors.Join(err, n.Reconnect())
	}
	return err
}

// Copy boots a machine from a copy of a node's disk, and adds it to the world with a "c" after the node's name. If the
// copy has the original's address, the original is cut off for good.
func (w *World) Copy(n *Node, otherAddress bool) error {
	addr := n.Addr
	if otherAddress {
		addr = w.OnLAN(150 + addr.As4()[3])
	}
	return w.copy(n, addr)
}

// StepClock puts the wall clock of a node's agent ahead of the others, or behind. Simulated agents share one clock.
func (n *Node) StepClock(offset time.Duration) error {
	if m, ok := n.Machine.(*labMachine); ok {
		return m.stepClock(offset)
	}
	return errors.ErrUnsupported
}

// Erase empties the data directory of a machine that is off, as a new installation does. The volumes stay, as if they
// had a disk of their own.
func (n *Node) Erase() error {
	entries, err := os.ReadDir(n.DataDir())
	for _, e := range entries {
		if path := filepath.Join(n.DataDir(), e.Name()); path != n.Volumes() && path != n.Unmounted() {
			err = errors.Join(err, os.RemoveAll(path))
		}
	}
	return err
}

// fragile is the part of a Machine that leaves it half-dead.
type fragile interface {
	Drop(to netip.Addr, port uint16) error // loses its packets to a machine, or to one port
	Reconnect() error                      // ends all Drops
	HarmDisk(sim.Disk) error
}
