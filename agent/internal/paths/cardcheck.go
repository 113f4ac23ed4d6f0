package paths

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/shoalnet/shoal/internal/base/shellcmd"
	"github.com/shoalnet/shoal/internal/diagnosis/cause"
	"github.com/shoalnet/shoal/internal/node/doctor"
	"github.com/shoalnet/shoal/spec"
)

// CheckCards checks that TCP reaches the other nodes, and that this node's card spoils none of it. The page asks
// every few seconds, and so gets the last results.
func (w *Watcher) CheckCards(ctx context.Context, n *doctor.Node, r *doctor.Report) {
	working := w.working()
	if n.Full {
		w.tryTCP(ctx, w.cards.sample(working))
	}
	if found := w.cardFindings(working); len(found) > 0 {
		r.Add("offload", found...)
	} else {
		r.Add("offload", doctor.OK("no card is known to spoil TCP between nodes"))
	}
}

// sample returns the nodes that doctor tries: first those with a known fault.
func (c *cards) sample(working []spec.Peer) []spec.Peer {
	c.mu.Lock()
	defer c.mu.Unlock()
	var faulty, others []spec.Peer
	for _, p := range working {
		if c.tried[p.ID].result == tcpStalls || slices.Contains(c.spoiled, p.ID) {
			faulty = append(faulty, p)
		} else {
			others = append(others, p)
		}
	}
	return append(faulty, others...)[:min(len(working), cardPeers)]
}

// cardFindings reports which of some nodes TCP doesn't reach, and then a fault of this node's card.
func (w *Watcher) cardFindings(peers []spec.Peer) (out []doctor.Finding) {
	var stalled []string
	w.cards.mu.Lock()
	for _, p := range peers {
		if w.cards.tried[p.ID].result == tcpStalls {
			stalled = append(stalled, p.Name)
		}
	}
	w.cards.mu.Unlock()
	self, devs := w.cfg.Self().Name, w.devices()
	if slices.Sort(stalled); len(stalled) > 0 {
		out = append(out, doctor.Error(
			fmt.Sprintf("TCP over VXLAN fails between %s (device %s) and %s, although pings pass: a network card's offload or a filter spoils it",
				self, strings.Join(devs, ", "), spec.Few(stalled)),
			offloadHint(self, devs)+"; do the same on "+spec.Few(stalled)+"; if TCP still fails, turn 'rx', 'lro' and 'gro' off, too, and check the filters between the nodes",
		).Because(cause.TCPStalls, cause.Node, self, cause.Nodes, cause.List(stalled...)))
	}
	if w.NoOffload() {
		out = append(out, doctor.Warn(
			fmt.Sprintf("device %s of %s spoils offloaded VXLAN packets, so Shoal sends without offloads, which is slower", strings.Join(devs, ", "), self),
			"update the card's driver or the hypervisor, or "+offloadHint(self, devs),
		).Because(cause.BadOffload, cause.Node, self))
	}
	return out
}

// offloadHint says how to turn the offloads of a node's devices off, now and at each boot.
func offloadHint(node string, devs []string) string {
	var commands []string
	for _, dev := range devs {
		commands = append(commands, "ethtool -K "+shellcmd.Quote(dev)+" tx off")
	}
	return fmt.Sprintf("run '%s' on %s; to make that last, add 'ExecStartPre=%s' to [Service] with 'systemctl edit shoal'",
		strings.Join(commands, "; "), node, strings.Join(commands, "' and 'ExecStartPre="))
}

// devices returns the names of the devices that send to other nodes, or a word that stands for them.
func (w *Watcher) devices() []string {
	if w.cfg.UnderlayDevices != nil {
		if devs := w.cfg.UnderlayDevices(); len(devs) > 0 {
			return devs
		}
	}
	return []string{"INTERFACE"}
}
