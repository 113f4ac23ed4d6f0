// Package waytext has the words for the ways between nodes, which node ls, doctor, trace and the page share.
package waytext

import (
	"fmt"
	"slices"
	"strings"

	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
)

// Kinds of ways, as the API has them.
const (
	LAN        = "lan"
	Direct     = "direct"
	TCP        = "tcp"
	Relayed    = "relay"
	RelayedTCP = "relay-tcp"
	None       = "none"

	// Without the mesh, a way's kind is its cipher.
	ESP       = "esp"
	WireGuard = "wireguard"
)

// Short describes a way without its reason: "relay node1 21 ms".
func Short(w *shoalv1.Way) string {
	kind := w.GetKind()
	switch kind {
	case None:
		return "no path"
	case ESP:
		return "ESP"
	case WireGuard:
		return "WireGuard"
	case LAN:
		kind = "LAN"
	case TCP:
		kind = "TCP"
	case Relayed:
		kind = "relay " + w.GetVia()
	case RelayedTCP:
		kind = "relay " + w.GetVia() + " by TCP"
	}
	ms := float64(w.GetRttUs()) / 1000
	text := fmt.Sprintf("%s, %.0f ms", kind, ms)
	if ms < 10 {
		text = fmt.Sprintf("%s, %.1f ms", kind, ms)
	}
	if w.GetLoss() > 0 {
		text += fmt.Sprintf(", %d %% loss", w.GetLoss())
	}
	return text
}

// Long describes a way, and why it isn't direct.
func Long(w *shoalv1.Way) string {
	if w.GetWhy() == "" {
		return Short(w)
	}
	return Short(w) + " (" + w.GetWhy() + ")"
}

// List describes a node's first ways in one line.
func List(ways []*shoalv1.Way, most int) string {
	var parts []string
	for _, w := range ways[:min(len(ways), most)] {
		parts = append(parts, w.GetNode()+": "+Long(w))
	}
	if len(ways) > most {
		parts = append(parts, fmt.Sprintf("%d more", len(ways)-most))
	}
	return strings.Join(parts, "; ")
}

// To returns a node's way to another, or nil.
func To(from *shoalv1.NodeInfo, name string) *shoalv1.Way {
	if i := slices.IndexFunc(from.GetWays(), func(w *shoalv1.Way) bool { return w.GetNode() == name }); i >= 0 {
		return from.GetWays()[i]
	}
	return nil
}
