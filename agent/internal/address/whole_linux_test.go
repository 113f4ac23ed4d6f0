package address

import (
	"errors"
	"net/netip"
	"os"
	"testing"

	"github.com/vishvananda/netlink"

	"github.com/shoalnet/shoal/internal/kernel/nl"
	"github.com/shoalnet/shoal/internal/node/identity"
	"github.com/shoalnet/shoal/internal/testkit/needtest"
)

// The check that runs every second finds a lost address, and its cost doesn't grow with the machine's other addresses.
func TestWhole(t *testing.T) {
	needtest.Root(t)
	err := nl.DoNew(func() error {
		veth := &netlink.Veth{LinkAttrs: netlink.LinkAttrs{Name: "eth0"}, PeerName: "eth1"}
		lo, err := netlink.LinkByName("lo")
		if err := errors.Join(err, netlink.LinkAdd(veth), netlink.LinkSetUp(veth), netlink.LinkSetUp(lo)); err != nil {
			return err
		}
		change := func(do func(netlink.Link, *netlink.Addr) error, prefix string) {
			a, err := netlink.ParseAddr(prefix)
			if err == nil {
				err = do(veth, a)
			}
			if err != nil {
				t.Errorf("%s: %v", prefix, err)
			}
		}
		check := func(addr string, want bool) {
			if got := (Machine{}).whole(identity.Identity{Addr: netip.MustParseAddr(addr)}); got != want {
				t.Errorf("the machine has %s: %v, want %v", addr, got, want)
			}
		}
		const others = 200
		for i := range others {
			change(netlink.AddrAdd, netip.AddrFrom4([4]byte{198, 51, 100, byte(i)}).String()+"/32")
		}
		change(netlink.AddrAdd, "192.0.2.1/24")
		change(netlink.AddrAdd, "192.0.2.2/24") // secondary
		change(netlink.AddrAdd, "2001:db8::1/64")
		// Such a machine can bind to any address.
		if err := os.WriteFile("/proc/sys/net/ipv4/ip_nonlocal_bind", []byte("1"), 0); err != nil {
			return err
		}
		for addr, want := range map[string]bool{"192.0.2.1": true, "192.0.2.2": true, "2001:db8::1": true,
			"192.0.2.3": false, "192.0.2.255": false, "203.0.113.1": false, "2001:db8::2": false} {
			check(addr, want)
		}
		if n := testing.AllocsPerRun(5, func() { check("192.0.2.1", true) }); n >= others {
			t.Errorf("%.0f allocations with %d other addresses: the check lists them", n, others)
		}
		change(netlink.AddrDel, "192.0.2.1/24")
		check("192.0.2.1", false)
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
}
