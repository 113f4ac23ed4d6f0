package services

import (
	"github.com/shoalnet/shoal/internal/state"
	"github.com/shoalnet/shoal/spec"
)

// orderNetworks has the published ports and routes of a spec lead over an encrypted network. ref is the service that gets
// the spec, or "" for a new one.
func orderNetworks(st *state.State, sp *spec.ServiceSpec, ref string) {
	find := func(ref string) spec.Network {
		n, _ := st.Network(ref) // the command names a network that is missing
		return n
	}
	if ref == "" {
		if servesEncrypted(st) {
			sp.PutEncryptedFirst(find)
		}
	} else if v, err := st.Service(ref); err == nil {
		sp.KeepEncryptedFirst(&v.Spec, find)
	}
}

// servesEncrypted reports whether all nodes could serve a port on an encrypted network, and the mesh doesn't encrypt the others.
func servesEncrypted(st *state.State) bool {
	cluster, _ := st.Cluster()
	return !cluster.Mesh && len(st.NodesWhere(func(n *spec.Node) bool { return !n.Encrypts })) == 0
}
