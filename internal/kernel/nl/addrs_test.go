package nl

import (
	"errors"
	"net"
	"net/netip"
	"os/exec"
	"slices"
	"sync/atomic"
	"testing"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"
)

func TestLoAddrs(t *testing.T) {
	ns := testSpace(t)
	for _, line := range []string{
		"ip link set lo up",
		"ip link add d0 type bridge", "ip addr add 192.0.2.1/24 dev d0", // of another device
		"ip addr add 10.0.0.2/32 dev lo label lo:vip", "ip addr add 10.0.0.3/31 dev lo", "ip addr add 10.0.0.4 peer 10.0.0.5/32 dev lo",
		"ip addr add fd00::2/128 dev lo nodad",
	} {
		if out, err := exec.Command("sh", "-c", "ip netns exec "+ns+" "+line).CombinedOutput(); err != nil {
			t.Fatalf("%s: %v: %s", line, err, out)
		}
	}
	a := func(s, label string) Addr { return Addr{Prefix: netip.MustParsePrefix(s), Label: label} }
	v4 := []Addr{a("127.0.0.1/8", "lo"), a("10.0.0.2/32", "lo:vip"), a("10.0.0.3/31", "lo"), a("10.0.0.4/32", "lo")}
	v6 := []Addr{a("::1/128", ""), a("fd00::2/128", "")}
	for family, want := range map[int][]Addr{unix.AF_INET: v4, unix.AF_INET6: v6, unix.AF_UNSPEC: append(slices.Clone(v4), v6...)} {
		var got []Addr
		if err := Do(ns, func() (err error) { got, err = LoAddrs(family); return err }); err != nil {
			t.Fatal(err)
		}
		order := func(x, y Addr) int { return x.Addr().Compare(y.Addr()) }
		slices.SortFunc(got, order)
		slices.SortFunc(want, order)
		if !slices.EqualFunc(got, want, func(x, y Addr) bool { return x.Prefix == y.Prefix && x.Label == y.Label }) {
			t.Errorf("family %d: got %v, want %v", family, got, want)
		}
	}
}

// TestListAddrsDuringChanges: a long list can be read while this process changes it without a pause.
func TestListAddrsDuringChanges(t *testing.T) {
	const there = 1500
	ns, lo := testSpace(t), &netlink.Device{LinkAttrs: netlink.LinkAttrs{Index: Loopback}}
	change := func(i int, op func(netlink.Link, *netlink.Addr) error) error {
		a := &netlink.Addr{IPNet: netlink.NewIPNet(net.IPv4(10, 0, byte(i>>8), byte(i)))}
		return ChangeAddr(func() error { return op(lo, a) })
	}
	err := Do(ns, func() (err error) {
		for i := 0; i < there && err == nil; i++ {
			err = change(i, netlink.AddrAdd)
		}
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	var done atomic.Bool
	changed := make(chan error)
	go func() {
		changed <- Do(ns, func() (err error) {
			for !done.Load() && err == nil {
				err = errors.Join(change(there, netlink.AddrAdd), change(there, netlink.AddrDel))
			}
			return err
		})
	}()
	for range 50 {
		var got []Addr
		if err := Do(ns, func() (err error) { got, err = ListAddrs(0); return err }); err != nil || len(got) < there {
			t.Errorf("listed %d of %d addresses: %v", len(got), there, err)
			break
		}
	}
	done.Store(true)
	if err := <-changed; err != nil {
		t.Fatal(err)
	}
}
