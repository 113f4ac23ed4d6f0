package leader

import (
	"errors"

	"connectrpc.com/connect"

	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/internal/peer"
	"github.com/shoalnet/shoal/internal/state"
)

// Signer is the root that signs.
func Signer(t *state.Trust) (*peer.Root, error) {
	if t == nil || len(t.Roots) == 0 {
		return nil, errors.New("the cluster has no CA")
	}
	r := t.Roots[len(t.Roots)-1]
	return peer.ParseRoot(r.Cert, r.Key, r.Cross)
}

// Tokens are the join tokens as people type them.
func Tokens(t *state.Trust, role string) peer.Token {
	return peer.Token{Digest: t.Roots[len(t.Roots)-1].Digest, Secret: t.Tokens[role].Secret}
}

// Roots returns the certificates of the roots.
func Roots(t *state.Trust) [][]byte {
	var out [][]byte
	for _, r := range t.Roots {
		out = append(out, r.Cert)
	}
	return out
}

// Trust returns the authority, the tokens and the cluster, once leadership is sure.
func (h *Host) Trust() (*state.Trust, state.Cluster, error) {
	var t *state.Trust
	var c state.Cluster
	err := h.Answer(func(st *state.State) error {
		t = st.Trust()
		c, _ = st.Cluster()
		return nil
	})
	if err == nil && t == nil {
		err = connect.NewError(connect.CodeFailedPrecondition, errors.New("the cluster has no CA"))
	}
	return t, c, err
}

// ClusterInfo returns what was fixed at init, for the API.
func ClusterInfo(c state.Cluster) *shoalv1.Cluster {
	out := &shoalv1.Cluster{Id: c.ID, SubnetSize: int32(c.SubnetSize), DataPathPort: int32(c.DataPathPort), Encrypt: c.Encrypt, Mesh: c.Mesh,
		MeshIsolation: c.MeshIsolation, PlainTcp: c.PlainTCP}
	for _, p := range c.Pools {
		out.AddressPools = append(out.AddressPools, p.String())
	}
	return out
}
