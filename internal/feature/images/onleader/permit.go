package onleader

import (
	"fmt"
	"slices"

	"github.com/shoalnet/shoal/internal/peer"
	"github.com/shoalnet/shoal/spec"
)

// ImagePermit lets a node read an image from any other. It has no end: a node that may
// read an image may keep it, too. One that is removed from the cluster has no use of it,
// because nobody answers it.
type ImagePermit struct {
	Reader string // node ID
	Digest string
	// Login: the task that the image is for has a login for its registry, or a user asked
	// for it. Only then may it be a copy that was pulled with a login.
	Login bool
}

// permitPurpose is what a permit's signature is for.
const permitPurpose = "read an image"

func (p ImagePermit) text() []byte { return fmt.Appendf(nil, "%q %q %t", p.Reader, p.Digest, p.Login) }

// Sign makes a manager's signature of the permit.
func (p ImagePermit) Sign(creds *peer.Credentials) ([]byte, error) {
	return peer.Sign(creds.Signer(), permitPurpose, p.text())
}

// SignedBy tells whether one of the managers among nodes made this signature.
func (p ImagePermit) SignedBy(nodes []spec.Node, sig []byte) bool {
	return slices.ContainsFunc(nodes, func(n spec.Node) bool {
		if n.Role != spec.RoleManager {
			return false
		}
		k, err := peer.ParsePublic(n.PublicKey)
		return err == nil && k.Verify(permitPurpose, p.text(), sig)
	})
}
