package control

import (
	"github.com/shoalnet/shoal/control/state"
	"github.com/shoalnet/shoal/internal/leader"
	"github.com/shoalnet/shoal/peer"
)

// This file has the exported names whose code is in the manager's parts.

// Signer is the root that signs.
func Signer(t *state.Trust) (*peer.Root, error) { return leader.Signer(t) }

// Tokens are the join tokens as people type them.
func Tokens(t *state.Trust, role string) peer.Token { return leader.Tokens(t, role) }
