package onnode

import (
	"fmt"
	"net/netip"
	"slices"

	"github.com/shoalnet/shoal/spec"
)

// silentNodes returns the names of the living nodes that don't answer by WireGuard. Those in onlyNew do, but not with the
// keys that a rotation has made.
func silentNodes(v *spec.View, unheard []netip.Addr) (silent, onlyNew []string) {
	if v == nil || len(unheard) == 0 {
		return nil, nil
	}
	e := v.Encryption
	for _, p := range v.Peers {
		switch {
		case p.Liveness != spec.PeerAlive:
		case slices.Contains(unheard, v.Reach(spec.Network{Encrypted: true}, p)):
			silent = append(silent, p.Name)
		case e.Newest > e.Use && slices.Contains(unheard, spec.EncryptedAddr(p.Number, e.Newest).Addr()):
			onlyNew = append(onlyNew, p.Name)
		}
	}
	slices.Sort(silent)
	slices.Sort(onlyNew)
	return silent, onlyNew
}

// rotationWaits returns why this node would lose packets if it sent with the newest keys, or "". These have the other of
// the two ports, which a firewall may block.
func (s *Status) rotationWaits(unheard func() []netip.Addr) string {
	if unheard == nil {
		return ""
	}
	_, names := silentNodes(s.view(), unheard())
	if len(names) == 0 {
		return ""
	}
	return fmt.Sprintf("no answer by WireGuard from %s: open both UDP ports %d and %d between the nodes",
		spec.Few(names), s.cfg.EncryptionPort, s.cfg.EncryptionPort+1)
}
