package integration

import (
	"encoding/binary"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"slices"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/shoalnet/shoal/internal/kernel/nl"
	"github.com/shoalnet/shoal/internal/lab"
	"github.com/shoalnet/shoal/spec"
)

// TestESPAdvisories has the published faults of Cilium's and Docker's IPsec. TestESP has the missing rules of
// CVE-2023-28841, and package pairs the end of the sequence numbers.
func TestESPAdvisories(t *testing.T) {
	w := newESPLab(t, "cve", lab.Options{Nodes: 2, Managers: 1})
	w.uses("esp", "")
	box := w.inbox(w.routes[routeFar])
	w.noKeyIsShared()
	w.proxyEncrypts()
	w.refusesPlainPackets(box)
	w.refusesReplays(box)
	w.besideTheHostsIPsec(box)
	w.restoredMemoryEndsKeys()
	w.must(w.KillAgent("node2"))
	w.ok("node1", "shoal node rm --force node2")
	w.eventually(slow(2*time.Second), func() error {
		if left := w.shell(w.hosts[0], "ip xfrm state list; ip xfrm policy list"); left != "" {
			return fmt.Errorf("node1 has this of the removed node: %s", left)
		}
		return nil
	})
}

// noKeyIsShared: Cilium used one key between all nodes, and so repeated nonces (GO-2024-2666).
func (w espLab) noKeyIsShared() {
	var sending []string
	for i, host := range w.hosts {
		sending = append(sending, w.keys(host, "src "+w.NodeList[i].Addr.String())...)
	}
	if different := slices.Compact(slices.Sorted(slices.Values(sending))); len(sending) < 4 || len(different) != len(sending) {
		w.Errorf("the nodes send with these keys: %v", sending)
	}
}

// proxyEncrypts: Cilium sent the connections of its proxy in the clear (GO-2024-2656).
func (w espLab) proxyEncrypts() {
	w.ok("node1", "shoal svc update -q --route-add http://web.test:80 web")
	w.eventually(slow(20*time.Second), func() error {
		r := w.on("node1", "curl", "-sSfm", "10", "-H", "Host: web.test", "-H", "Cookie: "+foldSecret, "http://"+w.addrOf("node1")+"/")
		if r.code != 0 {
			return errors.New(r.err)
		}
		return nil
	})
	w.unread("through the proxy")
}

// refusesPlainPackets: Docker accepted plain VXLAN for an encrypted network (CVE-2023-28840), also for one with a single
// endpoint (CVE-2023-28842).
func (w espLab) refusesPlainPackets(box *inbox) {
	w.Log("plain packets")
	inside := [2]netip.Addr{spec.EncryptedAddr(1, 1).Addr(), spec.EncryptedAddr(2, 1).Addr()}
	w.shell(w.underlayNetns(), fmt.Sprintf("ip route add %s via %s", inside[1], w.NodeList[1].Addr))
	w.shell(w.hosts[1], "for f in /proc/sys/net/ipv4/conf/*/rp_filter; do echo 0 >$f; done")
	vxlan, forge := w.vxlan.Load(), w.forger(spec.EncryptedVNI)
	for _, from := range []netip.Addr{lab.Outside, w.NodeList[0].Addr, inside[0]} {
		for _, to := range []netip.Addr{w.NodeList[1].Addr, inside[1]} {
			forge(w.underlayNetns(), from, to, "forged")
		}
	}
	forge(w.hosts[0], inside[0], inside[1], "of a member")
	w.eventually(slow(2*time.Second), func() error {
		if n, _ := box.count("of a member"); n != 1 {
			return fmt.Errorf("the same packet has arrived %d times by ESP", n)
		}
		return nil
	})
	if n, _ := box.count("forged"); n > 0 || w.vxlan.Swap(vxlan) < vxlan+6 {
		w.Errorf("%d plain packets have arrived, or the tap has missed some", n)
	}
}

// forger returns a function that sends a datagram from the client's address to the replica, in VXLAN with any source.
// prefix is added to the network's VNI.
func (w espLab) forger(prefix uint32) func(netns string, from, to netip.Addr, text string) {
	client := netip.MustParseAddr(w.task("client").Attachments[0].Addrs[0])
	header := binary.BigEndian.AppendUint32([]byte{8, 0, 0, 0}, (prefix|w.network("app").VNI)<<8)
	return func(netns string, from, to netip.Addr, text string) {
		w.Helper()
		datagram := udpPacket(netip.AddrPortFrom(client, 999), w.routes[routeFar].to, []byte(text))
		packet := slices.Concat(header, spec.VTEPMAC(2), spec.VTEPMAC(1), []byte{8, 0}, datagram)
		w.sendRaw(netns, to, udpPacket(netip.AddrPortFrom(from, 999), netip.AddrPortFrom(to, 4789), packet))
	}
}

func (w espLab) sendRaw(netns string, to netip.Addr, packet []byte) {
	w.Helper()
	w.inside(netns, func() error {
		fd, err := unix.Socket(unix.AF_INET, unix.SOCK_RAW|unix.SOCK_CLOEXEC, unix.IPPROTO_RAW)
		if err != nil {
			return err
		}
		defer unix.Close(fd)
		return unix.Sendto(fd, packet, 0, &unix.SockaddrInet4{Addr: to.As4()})
	})
}

// udpPacket returns a packet of UDP in IPv4.
func udpPacket(from, to netip.AddrPort, payload []byte) []byte {
	length := uint16(8 + len(payload)) //nolint:gosec // it is short
	ip := binary.BigEndian.AppendUint16([]byte{0x45, 0}, 20+length)
	ip = slices.Concat(ip, []byte{0, 0, 0, 0, 64, unix.IPPROTO_UDP, 0, 0}, from.Addr().AsSlice(), to.Addr().AsSlice())
	binary.BigEndian.PutUint16(ip[10:], nl.Checksum(ip))
	for _, field := range []uint16{from.Port(), to.Port(), length, 0} {
		ip = binary.BigEndian.AppendUint16(ip, field)
	}
	return append(ip, payload...)
}

// refusesReplays sends the newest packets of ESP again.
func (w espLab) refusesReplays(box *inbox) {
	w.Log("replays")
	var bridge *net.Interface
	w.inside(w.underlayNetns(), func() (err error) { bridge, err = net.InterfaceByName("br0"); return err })
	fd := w.packetSocket()
	w.losesNothing(box, "replayed", func() {
		time.Sleep(time.Second)
		w.wire.mu.Lock()
		frames := slices.Clone(w.wire.frames)
		w.wire.mu.Unlock()
		for _, frame := range frames {
			w.must(unix.Sendto(fd, frame, 0, &unix.SockaddrLinklayer{Ifindex: bridge.Index}))
			time.Sleep(time.Millisecond)
		}
	})
	if w.number(w.hosts[1], "awk '/XfrmInStateSeqError/ { print $2 }' /proc/net/xfrm_stat") == 0 {
		w.Error("node2 has counted no replayed packet")
	}
}

// besideTheHostsIPsec gives the nodes the admin's own ESP for all TCP between them.
func (w espLab) besideTheHostsIPsec(box *inbox) {
	w.Log("the host's IPsec")
	ways := [2]string{"src " + w.addrOf("node1") + " dst " + w.addrOf("node2"), "src " + w.addrOf("node2") + " dst " + w.addrOf("node1")}
	each := func(script func(node int) string) {
		for node, host := range w.hosts {
			w.shell(host, script(node))
		}
	}
	w.losesNothing(box, "beside", func() {
		for i, way := range ways {
			each(func(int) string {
				return fmt.Sprintf("ip xfrm state add %s proto esp spi %d aead 'rfc4106(gcm(aes))' 0x%s 128", way, 7+i, strings.Repeat(fmt.Sprint(i), 40))
			})
		}
		each(func(node int) string { return "ip xfrm policy add " + ways[node] + " proto tcp dir out tmpl proto esp" })
		each(func(node int) string {
			return "ip xfrm policy add " + ways[1-node] + " proto tcp dir in tmpl proto esp"
		})
		w.ok("node1", "shoal net rotate-keys --timeout %s", slow(time.Minute))
		w.uses("esp", "")
	})
	each(func(node int) string { return "ip xfrm policy delete " + ways[1-node] + " proto tcp dir in" })
	each(func(node int) string { return "ip xfrm policy delete " + ways[node] + " proto tcp dir out" })
	for i, way := range ways {
		each(func(int) string { return fmt.Sprintf("ip xfrm state delete %s proto esp spi %d", way, 7+i) })
	}
}

// restoredMemoryEndsKeys sends the uevent by which a hypervisor tells that it has restored the machine's memory.
func (w espLab) restoredMemoryEndsKeys() {
	old := w.keys(w.hosts[0], "")
	w.inside(w.hosts[0], func() error {
		fd, err := unix.Socket(unix.AF_NETLINK, unix.SOCK_RAW|unix.SOCK_CLOEXEC, unix.NETLINK_KOBJECT_UEVENT)
		if err != nil {
			return err
		}
		defer unix.Close(fd)
		event := "change@/devices/vmgenid\x00ACTION=change\x00NEW_VMGENID=1\x00"
		err = unix.Sendto(fd, []byte(event), 0, &unix.SockaddrNetlink{Family: unix.AF_NETLINK, Groups: 1})
		if errors.Is(err, unix.ECONNREFUSED) { // the kernel gets a copy, too
			return nil
		}
		return err
	})
	w.eventually(slow(time.Second), func() error {
		if slices.ContainsFunc(w.keys(w.hosts[0], ""), func(k string) bool { return slices.Contains(old, k) }) {
			return errors.New("node1 still has a key from before")
		}
		return nil
	})
	w.uses("esp", "")
}
