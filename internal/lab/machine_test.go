package lab

import (
	"context"
	"errors"
	"net"
	"net/netip"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/safchain/ethtool"
	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"

	"github.com/shoalnet/shoal/internal/kernel/nl"
	"github.com/shoalnet/shoal/spec"
)

// fakeLab starts a lab of two nodes with fake agents.
func fakeLab(t *testing.T, o Options) *Lab {
	needRoot(t)
	o.Name, o.Nodes, o.NoInit, o.AgentEnv = "fake"+strconv.Itoa(os.Getpid()), 2, true, []string{"LAB_TEST_AGENT=1"}
	l, err := Up(t.Context(), o)
	must(t, err)
	t.Cleanup(func() { must(t, l.Down(context.Background())) })
	return l
}

// firstToArrive sends two datagrams from node1 to node2, and returns the first that arrives. The switch changes a byte
// of the first one, and doesn't update its checksum.
func firstToArrive(t *testing.T, l *Lab) string {
	t.Helper()
	must(t, runNft(t.Context(), l.underlay(), table("bridge spoil", chain("filter", "forward", "udp dport 7000 @th,64,8 0x31 @th,64,8 set 0x58"))))
	from, to := listen(t, l, 1, 7001), listen(t, l, 2, 7000)
	defer from.Close()
	defer to.Close()
	for _, text := range []string{"1st", "2nd"} {
		_, err := from.WriteToUDPAddrPort([]byte(text), to.addr)
		must(t, err)
	}
	must(t, to.SetReadDeadline(time.Now().Add(20*time.Second)))
	buf := make([]byte, 10)
	n, err := to.Read(buf)
	must(t, err)
	return string(buf[:n])
}

func offloadsTunnels(t *testing.T, n Node) (offloads bool) {
	t.Helper()
	must(t, nl.Do(n.Netns, func() error {
		e, err := ethtool.NewEthtool()
		if err != nil {
			return err
		}
		defer e.Close()
		features, err := e.Features(card)
		offloads = features["tx-udp_tnl-segmentation"] || features["tx-udp_tnl-csum-segmentation"]
		return err
	}))
	return offloads
}

func TestCards(t *testing.T) {
	for cards, want := range map[string]string{"": "Xst", CardsVeth: "Xst", CardsVirtio: "2nd"} {
		t.Run(cards, func(t *testing.T) {
			l := fakeLab(t, Options{Cards: cards})
			for _, when := range []string{"at first", "after a power cut"} {
				if got := firstToArrive(t, l); got != want {
					t.Errorf("%s, %q arrives first, want %q", when, got, want)
				}
				if got := offloadsTunnels(t, l.NodeList[0]); got != (cards != CardsVirtio) {
					t.Errorf("%s, the card offloads tunnels: %t", when, got)
				}
				must(t, l.PowerCut(t.Context()))
				must(t, l.Start(t.Context(), "node1"))
				must(t, l.Start(t.Context(), "node2"))
			}
		})
	}
	if _, err := Up(t.Context(), Options{Cards: "e1000"}); err == nil || !strings.Contains(err.Error(), "use veth, virtio or cloud") {
		t.Errorf("unknown cards: %v", err)
	}
}

func TestPublicAddresses(t *testing.T) {
	l := fakeLab(t, Options{Public: true, Sites: []Site{{Name: "home", Nodes: []string{"node2"}}}})
	moved, err := l.ReaddressSite(t.Context(), "home")
	must(t, err)
	server, client := listen(t, l, 1, 7000), listen(t, l, 2, 7000)
	_, err = client.WriteToUDPAddrPort([]byte("hello"), server.addr)
	must(t, err)
	must(t, server.SetReadDeadline(time.Now().Add(20*time.Second)))
	if _, from, err := server.ReadFromUDPAddrPort(make([]byte, 10)); err != nil || from.Addr() != moved {
		t.Errorf("the server sees %s, want %s: %v", from, moved, err)
	}
	six := Lab{Public: true, IP: IPv6}
	for _, a := range []netip.Addr{server.addr.Addr(), moved, l.Gateway(), six.node(1).Addr, six.Gateway()} {
		if !spec.PublicAddr(a) {
			t.Errorf("%s is not public", a)
		}
	}
}

// tapCable stands for a pair of real cards, which a lab can't create again.
func tapCable(nodeNetns, device, underlayNetns, port string) error {
	add := func(netns, name string) error {
		return nl.Do(netns, func() error {
			return netlink.LinkAdd(&netlink.Tuntap{LinkAttrs: netlink.LinkAttrs{Name: name}, Mode: netlink.TUNTAP_MODE_TAP})
		})
	}
	return errors.Join(add(nodeNetns, device), add(underlayNetns, port))
}

func TestPowerCut(t *testing.T) {
	t.Run("veth", func(t *testing.T) { testPowerCut(t, fakeLab(t, Options{})) })
	t.Run("cable", func(t *testing.T) { testPowerCut(t, fakeLab(t, Options{Cable: tapCable, Cards: CardsVirtio})) })
}

func testPowerCut(t *testing.T, l *Lab) {
	n := &l.NodeList[1]
	task, disk := n.Netns+"-task-x", filepath.Join(n.Dir, "data")
	mounted := filepath.Join(disk, "volume")
	must(t, unix.Mount("disk", disk, "tmpfs", 0, ""))
	must(t, os.Mkdir(mounted, 0o700))
	must(t, unix.Mount("volume", mounted, "tmpfs", 0, ""))
	stays := map[string]bool{disk + "/file": true, mounted + "/file": false, n.Dir + "/run/file": false}
	for file := range stays {
		must(t, os.WriteFile(file, nil, 0o600))
	}
	must(t, nl.Create(task))
	stays[nl.Path(task)] = false
	must(t, nl.Do(n.Netns, func() error { return netlink.LinkAdd(&netlink.Bridge{LinkAttrs: netlink.LinkAttrs{Name: "extra"}}) }))
	devices := func() (all []net.Interface) {
		must(t, nl.Do(n.Netns, func() (err error) { all, err = net.Interfaces(); return err }))
		return all
	}
	macs := map[string]string{}
	for _, d := range devices() {
		macs[d.Name] = d.HardwareAddr.String()
	}

	if err := l.PowerCut(t.Context(), "node1", "node9"); err == nil || !strings.Contains(err.Error(), "no such node: node9") {
		t.Errorf("an unknown node: %v", err)
	}
	must(t, l.PowerCut(t.Context(), "node2"))
	must(t, l.PowerCut(t.Context(), "node2", "node2")) // it is off already
	if !l.NodeList[0].Running() || n.Running() {
		t.Errorf("node1 runs: %t, node2 runs: %t", l.NodeList[0].Running(), n.Running())
	}
	for file, want := range stays {
		if _, err := os.Stat(file); (err == nil) != want {
			t.Errorf("%s should stay: %t; %v", file, want, err)
		}
	}
	must(t, l.Start(t.Context(), "node2"))
	for _, d := range devices() {
		if d.Name == "extra" || d.HardwareAddr.String() != macs[d.Name] {
			t.Errorf("after the boot: %+v; before: %v", d, macs)
		}
	}
}
