package nft

import (
	"net/netip"
	"testing"

	"github.com/shoalnet/shoal/internal/kernel/nft/nfttest"
	"github.com/shoalnet/shoal/vip"
	"github.com/shoalnet/shoal/vip/internal/kern"
)

func TestRules(t *testing.T) {
	if err := Probe(); err != nil {
		t.Skip(err)
	}
	n := vip.Network{Name: "app", Subnets: []netip.Prefix{netip.MustParsePrefix("10.0.1.0/24"), netip.MustParsePrefix("fd00::/64")},
		Gateways: []netip.Addr{netip.MustParseAddr("10.0.1.1"), netip.MustParseAddr("fd00::1")}, Locals: []netip.Addr{netip.MustParseAddr("10.0.1.3")}}
	nfttest.Text(t, "testdata/rules.txt", rules(n, kern.V4), rules(n, kern.V6))
}
