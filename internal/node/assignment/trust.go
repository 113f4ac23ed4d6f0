package assignment

import (
	"crypto/rand"

	"github.com/shoalnet/shoal/api"
	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/gossip"
	"github.com/shoalnet/shoal/internal/state"
	"github.com/shoalnet/shoal/spec"
)

// Trust is what the managers told this node of the cluster's authority. It is
// part of the cached assignment.
type Trust struct {
	Signs  string            `json:"signs"` // digest of the root that signs
	Roots  [][]byte          `json:"roots"`
	Gossip []state.GossipKey `json:"gossip,omitempty"`
	// Encryption tells which keys encrypted networks use.
	Encryption spec.Encryption `json:"encryption,omitzero"`
}

// ToTrust converts the API's form. It returns nil for nil.
func ToTrust(t *shoalv1.Trust) *Trust {
	if t == nil {
		return nil
	}
	out := &Trust{Signs: t.Signs, Roots: t.Roots, Encryption: api.ToEncryption(t.Encryption)}
	for _, k := range t.GossipKeys {
		out.Gossip = append(out.Gossip, state.GossipKey{Generation: k.Generation, Key: k.Key, Primary: k.Primary})
	}
	return out
}

// GossipKeys returns the keyring that the managers told of last. A node that has none
// (its cached assignment is gone) takes part with one that nobody else has, which
// is to say in silence, until they tell it again.
func (a *Assignment) GossipKeys() gossip.Keyring {
	if a != nil && a.Trust != nil && len(a.Trust.Gossip) > 0 {
		var ring gossip.Keyring
		for _, k := range a.Trust.Gossip {
			ring.Keys = append(ring.Keys, gossip.Key{ID: uint32(k.Generation), Secret: k.Key})
			if k.Primary {
				ring.Use = uint32(k.Generation)
			}
		}
		return ring
	}
	secret := make([]byte, gossip.KeySize)
	_, _ = rand.Read(secret) // never fails
	return gossip.Keyring{Keys: []gossip.Key{{Secret: secret}}}
}

// Encryption returns which keys the cluster's encrypted networks use.
func (a *Assignment) Encryption() spec.Encryption {
	if a == nil || a.Trust == nil {
		return spec.Encryption{}
	}
	return a.Trust.Encryption
}
