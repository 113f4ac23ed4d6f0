package checks

import (
	"context"
	"fmt"

	"github.com/shoalnet/shoal/api"
	"github.com/shoalnet/shoal/internal/node/doctor"
	"github.com/shoalnet/shoal/spec"
)

// PlainPorts warns of services whose published ports or routes lead over a plain network, though they have an encrypted one.
// That happens if the encrypted network came later, because running tasks keep their default route.
func PlainPorts(_ context.Context, n *doctor.Node, r *doctor.Report) {
	if c := n.Cluster(); c.HasAll && !n.Self.InMesh() {
		r.Add("encrypted", plainFindings(c)...)
	}
}

func plainFindings(c *doctor.Cluster) (out []doctor.Finding) {
	networks := map[string]spec.Network{}
	for _, n := range c.Networks {
		networks[n.GetId()], _ = api.ToNetwork(n) // the managers have checked it
	}
	for _, s := range c.Services {
		used, entered := networks[s.GetIngress()]
		for _, a := range s.GetSpec().GetNetworks() {
			if secure := networks[a.GetNetwork()]; entered && !used.UsesWireGuard() && secure.CouldEncryptPorts() {
				out = append(out, doctor.Warn(
					fmt.Sprintf("the clients of service %s reach its replicas over network %s, which is not encrypted", s.GetSpec().GetName(), used.Name),
					fmt.Sprintf("take the service off network %s, and connect it again: its clients then come over %s", used.Name, secure.Name)))
				break
			}
		}
	}
	return out
}
