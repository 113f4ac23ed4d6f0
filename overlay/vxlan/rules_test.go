package vxlan

import (
	"net/netip"
	"testing"

	"github.com/shoalnet/shoal/internal/kernel/nft/nfttest"
	"github.com/shoalnet/shoal/overlay"
)

func TestRules(t *testing.T) {
	needKernel(t)
	nfttest.Text(t, "testdata/rules.txt",
		filterRules(overlay.Filter{Subnets: "10.0.1.0/24 fd00::/64", Out: true, Alone: "10.0.1.1/32",
			Gateways: "10.0.1.1/32 169.254.1.1/32", Host: netip.MustParseAddr("169.254.176.2")}),
		membersRules(overlay.Members{Table: "shoal-members", Port: 4789, Peers: "192.0.2.1", VNIs: "4096", Agents: "192.0.2.1:2377"}),
		hostRules("shoal-egress", &[]string{"eth0"}), host6Rules("shoal-egress6", &[]string{"eth0"}), redirectRules(overlay.Redirect{Port: 5353}))
	nfttest.Text(t, "testdata/stateless.txt", redirectRules(overlay.Redirect{Port: 5353, Stateless: true}))
}
