package nft

import (
	"fmt"
	"net/netip"
	"os/exec"
	"testing"
	"time"

	"github.com/google/nftables"

	"github.com/shoalnet/shoal/internal/kernel/nl"
	"github.com/shoalnet/shoal/internal/testkit/needtest"
)

// TestBalancerListed: nft(8) can list the rules of every balancer.
func TestBalancerListed(t *testing.T) {
	needtest.Root(t)
	err := nl.DoNew(func() error {
		for i := range 12 {
			b := Balancer{Pick: Pick(i % 3), V6: i%2 == 1, Slots: []netip.Addr{netip.MustParseAddr("10.0.0.1"), netip.MustParseAddr("10.0.0.2")}}
			family := nftables.TableFamilyIPv4
			if b.V6 {
				b.Slots, family = []netip.Addr{netip.MustParseAddr("fd00::1"), netip.MustParseAddr("fd00::2")}, nftables.TableFamilyIPv6
			}
			x := Begin(family, "balancer")
			x.AddTable()
			if i >= 6 {
				b.Memory, b.Timeout = "clients", time.Hour
				x.Remember(b.Memory, b.V6)
			}
			if i%4 > 1 {
				b.Port = 80
			}
			x.AddChain(Chain{Name: "to"})
			for _, r := range b.Rules() {
				x.AddRule("to", r)
			}
			if err := x.Commit(); err != nil {
				return fmt.Errorf("%+v: %w", b, err)
			}
			if out, err := exec.Command("nft", "list", "ruleset").CombinedOutput(); err != nil {
				t.Errorf("nft list, %+v: %v: %s", b, err, out)
			} else if testing.Verbose() {
				t.Logf("%s", out)
			}
			if err := DelTable(family, "balancer"); err != nil {
				return err
			}
		}
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
}
