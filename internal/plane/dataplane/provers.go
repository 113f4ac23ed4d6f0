package dataplane

import (
	"slices"
	"strings"

	"github.com/shoalnet/shoal/spec"
)

// A node that joins an encrypted cluster proves that its packets pass. In a large cluster it has no partners yet, so it
// exchanges them with the managers. Until then it reports keys, but not that it encrypts.

// provers returns the nodes beyond its partners with which this node exchanges such packets.
func provers(in inputs, partners []*spec.Node) (out []*spec.Node) {
	a := in.assigned
	if !a.Large || !in.encryption.On() || in.underlay.EncryptionPort == 0 {
		return nil
	}
	self := a.Node(in.self)
	if self == nil || len(partners) == len(a.Nodes) {
		return nil
	}
	if self.Encrypts && self.Role != spec.RoleManager {
		return nil
	}
	for i := range a.Nodes {
		n := &a.Nodes[i]
		asked := !self.Encrypts && n.Role == spec.RoleManager
		asks := self.Role == spec.RoleManager && !n.Encrypts && len(n.EncryptionKeys) > 0
		if (asked || asks) && !slices.Contains(partners, n) {
			out = append(out, n)
		}
	}
	return out
}

// withProvers adds provers to peers. Gossip doesn't know them, so they count as Away, which gives them routes and nothing else.
func withProvers(peers []spec.Peer, provers []*spec.Node) []spec.Peer {
	for _, n := range provers {
		p := peerOf(n)
		p.Away = true
		if i, has := slices.BinarySearchFunc(peers, p, func(a, b spec.Peer) int { return strings.Compare(a.ID, b.ID) }); !has {
			peers = slices.Insert(peers, i, p)
		}
	}
	return peers
}
