package nft

import (
	"net/netip"
	"testing"

	"github.com/shoalnet/shoal/internal/kernel/nft/nfttest"
	"github.com/shoalnet/shoal/internal/plane/ingress"
)

func TestSavedRulesLoad(t *testing.T) {
	for _, floating := range []bool{false, true} {
		nfttest.Reloads(t, hostRules(ingress.HostTable{Name: "v4", Node: netip.MustParseAddr("192.0.2.1"), Floating: floating}),
			hostRules(ingress.HostTable{Name: "v6", V6: true, Node: netip.MustParseAddr("fd00::1"), Floating: floating}),
			hostRules(ingress.HostTable{Name: "v6-beside", V6: true, Floating: floating}))
	}
}
