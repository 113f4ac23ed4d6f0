package lab

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"strings"

	"github.com/google/nftables"
	"github.com/google/nftables/expr"
	"github.com/vishvananda/netlink"
	"github.com/vishvananda/netns"
	"golang.org/x/sys/unix"

	"github.com/shoalnet/shoal/internal/kernel/nl"
)

const (
	bridge         = "br0"
	card           = "eth0" // of each node
	partitionTable = "shoal-lab"
)

func (l *Lab) makeUnderlay() error {
	if err := nl.Create(l.underlay()); err != nil {
		return err
	}
	return nl.Do(l.underlay(), func() error {
		// Otherwise the bridge's MAC address would change with its ports, which a power cut replaces.
		mac := net.HardwareAddr{2, 0x73, 0, 0, 0, 0xfe}
		br := &netlink.Bridge{LinkAttrs: netlink.LinkAttrs{Name: bridge, MTU: l.MTU, HardwareAddr: mac}}
		if err := netlink.LinkAdd(br); err != nil {
			return fmt.Errorf("underlay: add bridge: %w", err)
		}
		if err := enable6(l.IP); err != nil {
			return err
		}
		for _, u := range l.links() {
			if err := addAddr(br, netip.PrefixFrom(u.outside, u.Bits())); err != nil {
				return err
			}
		}
		if err := netlink.LinkSetUp(br); err != nil {
			return fmt.Errorf("underlay: set bridge up: %w", err)
		}
		// A router without a way on: what a node sends beyond is refused at once,
		// each time (kernel doc networking/ip-sysctl, icmp_ratelimit), and not
		// waited for in vain.
		set := [][2]string{{"net.ipv4.ip_forward", "1"}, {"net.ipv4.icmp_ratelimit", "0"}}
		if l.IP == IPv6 || l.IP == Dual {
			set = append(set, [2]string{"net.ipv6.conf.all.forwarding", "1"}, [2]string{"net.ipv6.icmp.ratelimit", "0"})
		}
		for _, s := range set {
			if err := nl.SetSysctl(s[0], s[1]); err != nil {
				return fmt.Errorf("underlay: %w", err)
			}
		}
		return nil
	})
}

// link is one family of the underlay.
type link struct {
	netip.Prefix
	outside netip.Addr
}

// families returns the underlay's IPv4 and IPv6 networks. The public ones are from RFC 5737 and RFC 3849.
func (l *Lab) families() (v4, v6 link) {
	if l.Public {
		return link{netip.MustParsePrefix("203.0.113.0/24"), netip.MustParseAddr("203.0.113.254")},
			link{netip.MustParsePrefix("2001:db8:113::/64"), netip.MustParseAddr("2001:db8:113::fe")}
	}
	return link{Underlay, Outside}, link{Underlay6, Outside6}
}

// Subnet returns the underlay's network. It is of IPv4, unless the lab has only IPv6.
func (l *Lab) Subnet() netip.Prefix { return l.links()[0].Prefix }

// Gateway returns the address of the underlay's namespace in [Lab.Subnet].
func (l *Lab) Gateway() netip.Addr { return l.links()[0].outside }

func (l *Lab) links() []link {
	v4, v6 := l.families()
	switch l.IP {
	case IPv6:
		return []link{v6}
	case Dual:
		return []link{v4, v6}
	}
	return []link{v4}
}

// linksOf returns the networks that a node's link is on, with their gateways.
func (l *Lab) linksOf(n *Node) []link {
	if r := l.router(n.Site); r != nil {
		return []link{{r.Range, r.gateway()}}
	}
	return l.links()
}

// switchOf returns the namespace with the bridge that a node is plugged into.
func (l *Lab) switchOf(n *Node) string {
	if r := l.router(n.Site); r != nil {
		return r.Netns
	}
	return l.underlay()
}

func (l *Lab) underlays() string {
	var out []string
	for _, u := range l.links() {
		out = append(out, u.String())
	}
	return strings.Join(out, " and ")
}

// enable6 has devices made from now on have IPv6, which a new namespace may take from a
// machine without it. A machine whose kernel has none can have a lab of IPv4.
func enable6(ip string) error {
	if ip != IPv6 && ip != Dual {
		return nil
	}
	for _, conf := range []string{"all", "default"} {
		if err := nl.SetSysctl("net.ipv6.conf."+conf+".disable_ipv6", "0"); err != nil {
			return fmt.Errorf("a lab with IPv6: %w", err)
		}
	}
	return nil
}

// addAddr adds an address, which can be used at once: the lab knows that no other has it.
func addAddr(link netlink.Link, p netip.Prefix) error {
	a := &netlink.Addr{IPNet: ipNet(p)}
	if p.Addr().Is6() {
		a.Flags = unix.IFA_F_NODAD
	}
	if err := netlink.AddrReplace(link, a); err != nil {
		return fmt.Errorf("add address %s to %s: %w", p, link.Attrs().Name, err)
	}
	return nil
}

// vethPair is the default of Options.Cable.
func vethPair(nodeNetns, device, underlayNetns, port string) error {
	ns, err := nl.Open(nodeNetns)
	if err != nil {
		return err
	}
	defer ns.Close()
	return nl.Do(underlayNetns, func() error {
		return netlink.LinkAdd(&netlink.Veth{LinkAttrs: netlink.LinkAttrs{Name: port}, PeerName: device, PeerNamespace: netlink.NsFd(ns)})
	})
}

// makeNode makes a node's namespace and plugs it into the bridge.
func (l *Lab) makeNode(n *Node, cable func(nodeNetns, device, underlayNetns, port string) error) error {
	if err := nl.Create(n.Netns); err != nil {
		return err
	}
	if cable == nil {
		cable = vethPair
	}
	if err := cable(n.Netns, card, l.switchOf(n), n.Name); err != nil {
		return fmt.Errorf("%s: add link: %w", n.Name, err)
	}
	if err := l.plugNode(n); err != nil {
		return err
	}
	return l.setLink(n, true)
}

// plugNode sets up both ends of a node's cable, and leaves them down.
func (l *Lab) plugNode(n *Node) error {
	err := nl.Do(l.switchOf(n), func() error {
		br, err := netlink.LinkByName(bridge)
		if err != nil {
			return fmt.Errorf("underlay: %s: %w", bridge, err)
		}
		port, err := netlink.LinkByName(n.Name)
		if err != nil {
			return fmt.Errorf("underlay: %s: %w", n.Name, err)
		}
		if err := errors.Join(netlink.LinkSetMTU(port, l.MTU), netlink.LinkSetMaster(port, br)); err != nil {
			return fmt.Errorf("%s: plug into the bridge: %w", n.Name, err)
		}
		return l.fitCard(port)
	})
	if err != nil {
		return err
	}
	return nl.Do(n.Netns, func() error {
		if err := enable6(l.IP); err != nil {
			return err
		}
		eth, err := netlink.LinkByName(card)
		if err != nil {
			return fmt.Errorf("%s: eth0: %w", n.Name, err)
		}
		if err := netlink.LinkSetMTU(eth, l.MTU); err != nil {
			return fmt.Errorf("%s: MTU of eth0: %w", n.Name, err)
		}
		return l.fitCard(eth)
	})
}

// address gives a node's link its addresses and default routes.
func (l *Lab) address(n *Node, eth netlink.Link) error {
	for _, u := range l.linksOf(n) {
		a := n.Addr
		if a.Is4() && u.Addr().Is6() {
			a = n.Addr6
		}
		if err := addAddr(eth, netip.PrefixFrom(a, u.Bits())); err != nil {
			return err
		}
		if err := netlink.RouteReplace(&netlink.Route{LinkIndex: eth.Attrs().Index, Gw: u.outside.AsSlice()}); err != nil {
			return fmt.Errorf("%s: default route: %w", n.Name, err)
		}
	}
	return nil
}

// setLink works on both ends, as a cable does.
func (l *Lab) setLink(n *Node, up bool) error {
	set := func(name string) error {
		link, err := netlink.LinkByName(name)
		if err != nil {
			return fmt.Errorf("%s: link %s: %w", n.Name, name, err)
		}
		if !up {
			return netlink.LinkSetDown(link)
		}
		return netlink.LinkSetUp(link)
	}
	if err := nl.Do(l.switchOf(n), func() error { return set(n.Name) }); err != nil {
		return err
	}
	return nl.Do(n.Netns, func() error {
		if err := set(card); err != nil || !up {
			return err
		}
		eth, err := netlink.LinkByName(card)
		if err != nil {
			return err
		}
		return l.address(n, eth) // the routes went with the link, and the addresses of IPv6
	})
}

// Readdress gives a node's link another address of the same family in place of its first one, as DHCP can.
func (l *Lab) Readdress(node string, to netip.Addr) error {
	n, err := l.find(node)
	if err != nil {
		return err
	}
	under := l.linksOf(n)[0]
	if n.Site != "" && !under.Contains(to) {
		return fmt.Errorf("%s is not in the range %s of site %s", to, under.Prefix, n.Site)
	}
	if !under.Contains(to) {
		return fmt.Errorf("%s is not in the lab's underlay %s", to, under.Prefix)
	}
	old := n.Addr
	if err := l.change(func() error {
		n.Addr = to
		return l.applyCuts(context.Background())
	}); err != nil {
		return err
	}
	return nl.Do(n.Netns, func() error {
		eth, err := netlink.LinkByName(card)
		if err != nil {
			return err
		}
		was := &netlink.Addr{IPNet: &net.IPNet{IP: old.AsSlice(), Mask: net.CIDRMask(under.Bits(), old.BitLen())}}
		if err := netlink.AddrDel(eth, was); err != nil && !nl.Absent(err) {
			return fmt.Errorf("%s: remove address %s: %w", node, old, err)
		}
		if eth.Attrs().Flags&net.FlagUp == 0 {
			return nil
		}
		return l.address(n, eth)
	})
}

// Partition stops all traffic between two groups of nodes, in both directions,
// in addition to earlier partitions.
func (l *Lab) Partition(a, b []string) error {
	for _, name := range append(append([]string{}, a...), b...) {
		if _, err := l.find(name); err != nil {
			return err
		}
	}
	if len(a) == 0 || len(b) == 0 {
		return fmt.Errorf("a partition takes two groups of nodes, and one is empty")
	}
	for _, x := range a {
		for _, y := range b {
			if x == y {
				return fmt.Errorf("%s is on both sides of the partition", x)
			}
		}
	}
	if err := l.setCuts(func() {
		for _, x := range a {
			for _, y := range b {
				l.Cuts = append(l.Cuts, [2]string{x, y})
			}
		}
	}); err != nil {
		return err
	}
	return l.nft(func(c *nftables.Conn) {
		table := c.AddTable(&nftables.Table{Family: nftables.TableFamilyBridge, Name: partitionTable})
		chain := c.AddChain(&nftables.Chain{Name: "forward", Table: table, Type: nftables.ChainTypeFilter, Hooknum: nftables.ChainHookForward, Priority: nftables.ChainPriorityFilter})
		for _, x := range a {
			for _, y := range b {
				for _, p := range [][2]string{{x, y}, {y, x}} {
					c.AddRule(&nftables.Rule{Table: table, Chain: chain, Exprs: []expr.Any{
						&expr.Meta{Key: expr.MetaKeyIIFNAME, Register: 1},
						&expr.Cmp{Op: expr.CmpOpEq, Register: 1, Data: ifname(p[0])},
						&expr.Meta{Key: expr.MetaKeyOIFNAME, Register: 1},
						&expr.Cmp{Op: expr.CmpOpEq, Register: 1, Data: ifname(p[1])},
						&expr.Verdict{Kind: expr.VerdictDrop},
					}})
				}
			}
		}
	})
}

// ifname is a name as nft compares it: 16 bytes (IFNAMSIZ), padded with zeros.
func ifname(s string) []byte { return append([]byte(s), make([]byte, 16-len(s))...) }

// Heal ends all partitions.
func (l *Lab) Heal() error {
	if err := l.setCuts(func() { l.Cuts = nil }); err != nil {
		return err
	}
	return l.nft(func(c *nftables.Conn) {
		// Adding it first makes the deletion of an absent one no error.
		t := c.AddTable(&nftables.Table{Family: nftables.TableFamilyBridge, Name: partitionTable})
		c.DelTable(t)
	})
}

func (l *Lab) nft(fn func(*nftables.Conn)) error {
	ns, err := nl.Open(l.underlay())
	if err != nil {
		return err
	}
	defer ns.Close()
	c, err := nftables.New(nftables.WithNetNSFd(int(netns.NsHandle(ns))))
	if err != nil {
		return fmt.Errorf("underlay: nftables: %w", err)
	}
	fn(c)
	if err := c.Flush(); err != nil {
		return fmt.Errorf("underlay: partition rules: %w", err)
	}
	return nil
}
