package world

import (
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/shoalnet/shoal/internal/testkit/fleet/sim"
)

// This file has what leaves machines half-dead.

// Cut is a loss of packets between machines.
type Cut struct {
	From   *Node
	To     []*Node
	OneWay bool   // the packets to From arrive
	Port   uint16 // only the packets to this port are lost; 0: all
}

// ParseCut reads the words NODE [NODE] [one-way] [port=NUMBER]. Without a second node, the cut concerns all others.
func (w *World) ParseCut(words []string) (c Cut, _ error) {
	for i, word := range words {
		number, isPort := strings.CutPrefix(word, "port=")
		port, err := strconv.ParseUint(number, 10, 16)
		switch n := w.Node(word); {
		case n != nil && i == 0:
			c.From, c.To = n, slices.DeleteFunc(slices.Clone(w.Nodes), func(o *Node) bool { return o == n })
		case n != nil && i == 1 && n != c.From:
			c.To = []*Node{n}
		case i > 0 && word == "one-way":
			c.OneWay = true
		case i > 0 && isPort && err == nil:
			c.Port = uint16(port)
		default:
			return c, fmt.Errorf("a cut can't have %q: it takes NODE [NODE] [one-way] [port=NUMBER]", word)
		}
	}
	return c, nil
}

// Cut drops packets until Heal.
func (w *World) Cut(c Cut) (err error) {
	for _, to := range c.To {
		if err = errors.Join(err, c.From.drop(to, c.Port)); !c.OneWay {
			err = errors.Join(err, to.drop(c.From, c.Port))
		}
	}
	return err
}

func (n *Node) drop(to *Node, port uint16) error {
	m, ok := n.Machine.(*sim.Machine)
	if !ok {
		return errors.ErrUnsupported
	}
	return m.Drop(to.Addr, port)
}

// Heal ends all cuts.
func (w *World) Heal() (err error) {
	for _, n := range w.Nodes {
		if m, ok := n.Machine.(*sim.Machine); ok {
			err = errors.Join(err, m.Reconnect())
		}
	}
	return err
}

// HarmDisk changes the state of the disk that has the node's data directory.
func (n *Node) HarmDisk(state sim.Disk) error {
	m, ok := n.Machine.(*sim.Machine)
	if !ok {
		return errors.ErrUnsupported
	}
	return m.HarmDisk(state)
}
