package state

import (
	"slices"

	"github.com/shoalnet/shoal/spec"
)

// encryptPublicCluster is the migration that plans to encrypt a cluster with a public address. Its networks stay as they
// are until WireGuard works between all nodes.
func encryptPublicCluster(s *State) {
	if s.trust == nil {
		return
	}
	e := s.Encryption()
	unencrypted := !s.cluster.Encrypt && !s.cluster.Mesh && e.All == ""
	if unencrypted && slices.ContainsFunc(s.Nodes(), spec.Node.HasPublicAddr) {
		e.Planned, e.AllVersion = true, s.index
		s.putEncryption(e, false)
		s.event("cluster", "update", s.cluster.ID, s.cluster.ID, "encrypting", spec.EncryptTry)
	}
}

// markOwnEncryption is the migration that marks the networks whose encryption a user has turned on, and that lack the
// option for it.
func markOwnEncryption(s *State) {
	all := s.Encryption().All
	for _, w := range s.networks {
		switch {
		case !w.Converted || w.asksForEncryption():
		case all == "", all == spec.EncryptAccept && w.SendsEncrypted():
			w.OwnEncryption = true
		}
	}
}
