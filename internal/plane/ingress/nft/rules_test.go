package nft

import (
	"fmt"
	"net/netip"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/shoalnet/shoal/internal/kernel/nft/nfttest"
	"github.com/shoalnet/shoal/internal/plane/ingress"
)

// TestMissing: a kernel without IPv6 is one without anything of ours for it.
func TestMissing(t *testing.T) {
	for _, err := range []error{unix.EAFNOSUPPORT, unix.EOPNOTSUPP} {
		if err := fmt.Errorf("list: %w", err); !fam(true).missing(err) || fam(false).missing(err) {
			t.Errorf("%v: IPv6 missing %t, IPv4 missing %t", err, fam(true).missing(err), fam(false).missing(err))
		}
	}
	if fam(true).missing(nil) || fam(true).missing(unix.EPERM) {
		t.Error("IPv6 is missing for another reason")
	}
}

func TestRules(t *testing.T) {
	needKernel(t)
	nfttest.Text(t, "testdata/rules.txt", hostRules(ingress.HostTable{Name: "shoal-host-ingress", Node: netip.MustParseAddr("192.0.2.1")}),
		netnsRules(ingress.Table{Subnets: "10.0.1.0/24", Out: netip.MustParseAddr("169.254.176.1")}),
		hostRules(ingress.HostTable{Name: "shoal-host-ingress", V6: true}),
		netnsRules(ingress.Table{Subnets: "fd00:1::/64", Out: netip.MustParseAddr("fd53:686f:616c::1"), V6: true}))
}
