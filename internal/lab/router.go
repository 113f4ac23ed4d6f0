package lab

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"os/exec"
	"slices"
	"strconv"
	"strings"

	"github.com/vishvananda/netlink"

	"github.com/shoalnet/shoal/internal/kernel/nl"
)

// A router's namespace has the bridge br0 for its LAN, and the bridge wan with its public address.
// The veth uplink joins wan to the underlay, directly or through the delay line.
const (
	wan    = "wan"
	uplink = "uplink"
)

// makeRouter creates a site's namespace and plugs it into the underlay.
func (l *Lab) makeRouter(ctx context.Context, r *Router) error {
	port := "site" + strconv.Itoa(1+slices.IndexFunc(l.Sites, func(x Router) bool { return x.Name == r.Name }))
	if err := nl.Create(r.Netns); err != nil {
		return err
	}
	if err := vethPair(r.Netns, uplink, l.underlay(), port); err != nil {
		return fmt.Errorf("site %s: add uplink: %w", r.Name, err)
	}
	err := nl.Do(l.underlay(), func() error {
		// Nodes must keep sending by way of the gateway, which knows an open site's current address.
		return errors.Join(l.plug(port, bridge),
			nl.SetSysctl("net.ipv4.conf.all.send_redirects", "0"), nl.SetSysctl("net.ipv4.conf."+bridge+".send_redirects", "0"))
	})
	if err == nil {
		err = nl.Do(r.Netns, func() error {
			// Where the kernel has this setting, frames within the LAN would pass the router's IP rules.
			_ = nl.SetSysctl("net.bridge.bridge-nf-call-iptables", "0")
			return errors.Join(nl.SetSysctl("net.ipv4.ip_forward", "1"), nl.SetSysctl("net.ipv4.icmp_ratelimit", "0"),
				l.addBridge(bridge, netip.PrefixFrom(r.gateway(), r.Range.Bits())),
				l.addBridge(wan, netip.PrefixFrom(r.Public, l.Subnet().Bits())), l.plug(uplink, wan))
		})
	}
	if err != nil {
		return fmt.Errorf("site %s: %w", r.Name, err)
	}
	return l.configure(ctx, r)
}

// addBridge creates a bridge in the current namespace, unless it exists.
func (l *Lab) addBridge(name string, addrs ...netip.Prefix) error {
	br := &netlink.Bridge{LinkAttrs: netlink.LinkAttrs{Name: name, MTU: l.MTU}}
	for _, a := range addrs {
		// Otherwise the bridge's MAC address would change with its ports.
		br.HardwareAddr = append(net.HardwareAddr{2, 0x73}, a.Addr().AsSlice()...)
	}
	if err := netlink.LinkAdd(br); nl.Exists(err) {
		return nil
	} else if err != nil {
		return fmt.Errorf("add bridge %s: %w", name, err)
	}
	for _, a := range addrs {
		if err := addAddr(br, a); err != nil {
			return err
		}
	}
	return netlink.LinkSetUp(br)
}

// plug makes a device of the current namespace a port of a bridge.
func (l *Lab) plug(device, into string) error {
	br, err := netlink.LinkByName(into)
	if err != nil {
		return fmt.Errorf("bridge %s: %w", into, err)
	}
	port, err := netlink.LinkByName(device)
	if err != nil {
		return fmt.Errorf("device %s: %w", device, err)
	}
	if err := errors.Join(netlink.LinkSetMTU(port, l.MTU), netlink.LinkSetMaster(port, br), netlink.LinkSetUp(port)); err != nil {
		return fmt.Errorf("plug %s into %s: %w", device, into, err)
	}
	return nil
}

// configure applies a site's settings to its router.
func (l *Lab) configure(ctx context.Context, r *Router) error {
	err := l.route(r)
	if err == nil {
		err = runNft(ctx, r.Netns, r.rules(l.Subnet()))
	}
	if err == nil {
		err = l.setDelay(ctx, r)
	}
	if err != nil {
		return fmt.Errorf("site %s: %w", r.Name, err)
	}
	return nil
}

// route sets the routes of a site and to it. The uplink's MTU is on the routes of both directions, so
// the router also reports large packets that arrive, as the provider's end of the line would.
func (l *Lab) route(r *Router) error {
	err := nl.Do(r.Netns, func() error {
		for _, x := range []struct {
			device string
			route  netlink.Route
		}{
			{bridge, netlink.Route{Dst: ipNet(r.Range), Scope: netlink.SCOPE_LINK}},
			{wan, netlink.Route{Dst: ipNet(l.Subnet()), Scope: netlink.SCOPE_LINK}},
			{wan, netlink.Route{Gw: l.Gateway().AsSlice()}},
		} {
			dev, err := netlink.LinkByName(x.device)
			if err != nil {
				return fmt.Errorf("device %s: %w", x.device, err)
			}
			x.route.LinkIndex, x.route.MTU = dev.Attrs().Index, r.MTU
			if err := netlink.RouteReplace(&x.route); err != nil {
				return fmt.Errorf("add route on %s: %w", x.device, err)
			}
		}
		return nil
	})
	if err != nil || r.NAT != NATOpen {
		return err
	}
	return nl.Do(l.underlay(), func() error {
		if err := netlink.RouteReplace(&netlink.Route{Dst: ipNet(r.Range), Gw: r.Public.AsSlice()}); err != nil {
			return fmt.Errorf("add the underlay's route to %s: %w", r.Range, err)
		}
		return nil
	})
}

// movePublic replaces a router's public address, and empties its table of connections.
func (l *Lab) movePublic(r *Router, to netip.Addr) error {
	err := nl.Do(r.Netns, func() error {
		dev, err := netlink.LinkByName(wan)
		if err != nil {
			return fmt.Errorf("device %s: %w", wan, err)
		}
		if err := netlink.AddrDel(dev, &netlink.Addr{IPNet: ipNet(netip.PrefixFrom(r.Public, l.Subnet().Bits()))}); err != nil && !nl.Absent(err) {
			return fmt.Errorf("remove address %s: %w", r.Public, err)
		}
		if err := netlink.ConntrackTableFlush(netlink.ConntrackTable); err != nil {
			return fmt.Errorf("flush connections: %w", err)
		}
		return addAddr(dev, netip.PrefixFrom(to, l.Subnet().Bits()))
	})
	if err != nil {
		return err
	}
	r.Public = to
	return l.route(r)
}

// rules returns a script that replaces the router's rules in one transaction.
func (r *Router) rules(underlay netip.Prefix) string {
	var input, forward, output, nat, frames string
	if n := int(r.Loss * 10_000); n > 0 {
		forward += fmt.Sprintf("numgen random mod 1000000 <= %d drop\n", n-1)
	}
	if r.NoUDP {
		forward += "meta l4proto udp drop\n"
	}
	if r.NoICMP {
		output = "icmp type != { echo-request, echo-reply } drop\n"
		forward += output
		// The bridges see fragments before conntrack joins them, and after the router has made them.
		frames = "ip frag-off & 0x3fff != 0 drop\n"
	}
	if r.NAT == NATKeep || r.NAT == NATRandom {
		// A packet that is dropped here gets no conntrack entry, which would take the port from a node.
		input = fmt.Sprintf("iifname %q ct state != { established, related } drop\niifname %q ip daddr %s drop\n", wan, bridge, underlay)
		forward += fmt.Sprintf("ct state invalid drop\niifname %q ct state != { established, related } drop\n", wan)
	}
	if r.NAT != NATOpen {
		nat = fmt.Sprintf("oifname %q masquerade", wan)
		if r.NAT == NATRandom {
			nat += " fully-random"
		}
	}
	return table("ip shoal-site", chain("filter", "input", input), chain("filter", "forward", forward), chain("filter", "output", output), chain("nat", "postrouting", nat)) +
		table("bridge shoal-site", chain("filter", "input", frames), chain("filter", "output", frames))
}

// table returns a script that replaces a table, which need not exist.
func table(name string, chains ...string) string {
	return fmt.Sprintf("table %[1]s\ndelete table %[1]s\ntable %[1]s {\n%s}\n", name, strings.Join(chains, ""))
}

func chain(kind, hook, rules string) string {
	return fmt.Sprintf("chain %[2]s {\ntype %[1]s hook %[2]s priority 0\n%[3]s\n}\n", kind, hook, rules)
}

func runNft(ctx context.Context, netns, script string) error {
	nft, err := exec.LookPath("nft")
	if err != nil {
		return fmt.Errorf("sites need the program nft: install the package nftables: %w", err)
	}
	ctx, cancel := context.WithTimeout(ctx, patience)
	defer cancel()
	var out strings.Builder
	cmd := exec.CommandContext(ctx, nft, "-f", "-")
	cmd.Stdin, cmd.Stdout, cmd.Stderr = strings.NewReader(script), &out, &out
	if err = nl.Do(netns, cmd.Start); err == nil {
		err = cmd.Wait()
	}
	if err != nil {
		return fmt.Errorf("nft in %s: %w: %s", netns, err, strings.TrimSpace(out.String()))
	}
	return nil
}

func ipNet(p netip.Prefix) *net.IPNet {
	return &net.IPNet{IP: p.Addr().AsSlice(), Mask: net.CIDRMask(p.Bits(), p.Addr().BitLen())}
}
