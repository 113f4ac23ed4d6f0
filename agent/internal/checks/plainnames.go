package checks

import (
	"context"
	"fmt"
	"maps"
	"slices"

	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/internal/node/doctor"
	"github.com/shoalnet/shoal/spec"
)

// PlainNames warns of services that share an encrypted network, while their names lead over another one.
func PlainNames(_ context.Context, n *doctor.Node, r *doctor.Report) {
	if c := n.Cluster(); c.HasAll && !n.Self.Cluster.Encrypt && !n.Self.InMesh() {
		r.Add("encrypted", plainFindings(c)...)
	}
}

// detour is a network that a name prefers to an encrypted one.
type detour struct{ plain, encrypted string }

// plainFindings has one finding for each such pair of networks, with an example.
func plainFindings(c *doctor.Cluster) (out []doctor.Finding) {
	networks := map[string]*shoalv1.Network{}
	for _, n := range c.Networks {
		networks[n.GetId()] = n
	}
	// Only a service on both kinds of network can be either end.
	var both []*shoalv1.ServiceSpec
	for _, s := range c.Services {
		kinds := map[bool]bool{}
		for _, a := range s.GetSpec().GetNetworks() {
			kinds[networks[a.GetNetwork()].GetEncrypted()] = true
		}
		if len(kinds) == 2 {
			both = append(both, s.GetSpec())
		}
	}
	on := map[string][]*shoalv1.ServiceSpec{} // by encrypted network
	for _, s := range both {
		for _, a := range s.GetNetworks() {
			if networks[a.GetNetwork()].GetEncrypted() {
				on[a.GetNetwork()] = append(on[a.GetNetwork()], s)
			}
		}
	}
	told := map[detour]bool{}
	for _, id := range slices.Sorted(maps.Keys(on)) {
		for _, client := range on[id] {
			if networks[client.GetNetworks()[0].GetNetwork()].GetEncrypted() && len(client.GetNetworks()) == 2 {
				continue // all of its peers here have its first network
			}
			for _, server := range on[id] {
				used := networks[firstShared(client, server)]
				d := detour{used.GetName(), networks[id].GetName()}
				if server == client || used.GetEncrypted() || used.GetDriver() == spec.DriverBridge || told[d] {
					continue
				}
				told[d] = true
				out = append(out, doctor.Warn(
					fmt.Sprintf("services %s and %s share the encrypted network %s, but in %[1]s the name %[2]s leads over network %[4]s, "+
						"which is not encrypted", client.GetName(), server.GetName(), d.encrypted, d.plain),
					fmt.Sprintf("call it as %s.%s; to end this warning, give such clients network %[2]s before %s",
						server.GetName(), d.encrypted, d.plain)))
			}
		}
	}
	return out
}

// firstShared returns the network on which a client finds a server's name: the first of its own that the server has.
func firstShared(client, server *shoalv1.ServiceSpec) string {
	for _, mine := range client.GetNetworks() {
		for _, theirs := range server.GetNetworks() {
			if mine.GetNetwork() == theirs.GetNetwork() {
				return mine.GetNetwork()
			}
		}
	}
	return ""
}
