package outlook

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/shoalnet/shoal/spec"
)

// encryption tells whether the cluster will begin to encrypt, and which nodes will hold that up.
func (c Cluster) encryption() []Change {
	cluster := c.Shown.GetCluster()
	encrypts := cluster.GetEncrypt() || cluster.GetMesh() || c.Shown.GetEncrypting() != ""
	public := slices.IndexFunc(c.Nodes, spec.Node.HasPublicAddr)
	if cluster == nil || encrypts || public < 0 {
		return nil
	}
	out := []Change{{
		Kind: "cluster", Name: cluster.GetId(),
		Text: fmt.Sprintf("node %s has a public address, so all overlay networks will be encrypted, with a lower MTU, "+
			"once WireGuard works between all nodes", c.Nodes[public].Name),
		Hint: fmt.Sprintf("Open UDP ports %d and %d between the nodes. To stay unencrypted, run 'shoal cluster update --encrypt=false' "+
			"after the last manager's upgrade.", spec.DefaultEncryptionPort, spec.DefaultEncryptionPort+1),
	}}
	for _, n := range c.Nodes {
		if !n.Encrypts {
			out = append(out, Change{
				Kind: "node", Name: n.Name, Text: "the cluster stays unencrypted while this node can't encrypt: " + cmp.Or(n.EncryptsWhy, "it has no WireGuard"),
			})
		}
	}
	return out
}
