package ipvs

import (
	"bufio"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net/netip"
	"os"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/google/nftables/expr"
	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"

	"github.com/shoalnet/shoal/internal/kernel/nft"
	"github.com/shoalnet/shoal/internal/kernel/reserved"
	"github.com/shoalnet/shoal/spec"
	"github.com/shoalnet/shoal/vip"
	"github.com/shoalnet/shoal/vip/internal/kern"
)

// Earlier versions had IPVS carry all packets, with bits of the client's port flipped. Their open connections get
// entries in conntrack that translate in the same way.

const (
	connFile = "/proc/thread-self/net/ip_vs_conn"
	oldChain = "to-vip" // only those versions have it
	flipMask = 0xf000
	// maxPasses bounds how often the connections that began meanwhile are taken over under the old rules.
	maxPasses = 3
	// shorterUDP is how much sooner conntrack forgets a silent flow than IPVS did.
	shorterUDP = 180 * time.Second
)

// Flip returns the port by which IPVS knew a client's port in earlier versions. It is its own inverse.
func Flip(port uint16) uint16 {
	if top := port & flipMask; top == 0 || top == flipMask {
		return port
	}
	return port ^ flipMask
}

// flipAway is what those versions also did to the port of a client from outside, on its way to another node.
func flipAway(port uint16) uint16 {
	if port&0x7000 == 0 {
		return port
	}
	return port ^ 0x8000
}

// takeOver prepares the tables of an earlier version for the new rules. It must come before the settings.
// It returns what ends the takeover after them. Connections that conntrack doesn't take must not hold that up.
func takeOver(n vip.Network, log *slog.Logger) (finish func() error, err error) {
	var old []kern.Family
	for _, f := range kern.Families(n) {
		flips, err1 := nft.ReadChain(f.NF, kern.Table, oldChain)
		holds, err2 := nft.ReadChain(f.NF, kern.Table, reserved.TakeOver.Chain) // of an agent that was killed
		if err := errors.Join(err1, err2); err != nil {
			return nil, err
		}
		if flips != nil || holds != nil {
			old = append(old, f)
		}
		if flips == nil {
			continue
		}
		// The old rules leave alone what conntrack translates. A table that takes no such rule is damaged anyway.
		t := kern.Begin(f)
		t.AddChain(nft.At(reserved.Choose))
		t.InsertRule("prerouting", nft.Join(translated, nft.Accept))
		t.InsertRule("postrouting", nft.Join(translated, nft.Accept))
		if t.Commit() != nil {
			continue
		}
		for range maxPasses {
			if added, err := track(n, f); err != nil || added == 0 {
				break // the last pass reports errors
			}
		}
	}
	return func() error {
		for _, f := range old {
			rs := rules(n, f)
			rs.Chains = append(rs.Chains, hold(f))
			if err := rs.Write(); err != nil {
				return err
			}
			if _, err := track(n, f); err != nil {
				log.Warn("some connections from before the upgrade end, and their clients have to connect again", "error", err)
			}
		}
		return nil
	}, nil
}

// hold drops the packets of the last old connections until they have their entries. The new rules would reset them.
func hold(f kern.Family) nft.Chain {
	toVIP := nft.Of(f.LoadDst(first), markOfVIP)
	noSYN := nft.Of(nft.LoadTransport(first, tcpFlags, 1), bits([]byte{tcpSYN | tcpACK}, []byte{0}),
		&expr.Cmp{Op: expr.CmpOpNeq, Register: first, Data: []byte{tcpSYN}})
	unknown := nft.CTBits(expr.CtKeySTATE, expr.CtStateBitNEW|expr.CtStateBitINVALID, expr.CmpOpNeq)
	return nft.At(reserved.TakeOver,
		nft.Join(translated, nft.Return),
		nft.Join(isTCP, noSYN, unknown, nft.Drop),
		nft.Join(kern.Protocols, nft.CTBits(expr.CtKeySTATUS, nft.IPSConfirmed, expr.CmpOpNeq), toVIP, nft.Drop))
}

// track gives conntrack the old connections that it doesn't translate yet, and returns how many.
func track(n vip.Network, f kern.Family) (added int, err error) {
	have, err := kern.Flows(f, func(netip.Addr, netip.Addr) bool { return true })
	if err != nil {
		return 0, err
	}
	type key struct {
		proto uint8
		nft.Tuple
	}
	known := make(map[key]nft.Conn, len(have))
	for _, c := range have {
		known[key{c.Proto, c.Orig}] = c
	}
	file, err := os.Open(connFile)
	if err != nil {
		return 0, fmt.Errorf("read the connections of IPVS: %w", err)
	}
	defer func() { _ = file.Close() }()
	conns, err := parseConns(file)
	if err != nil {
		return 0, err
	}
	remote := remoteness()
	for _, o := range conns {
		if _, ours := n.MarkOf(o.vip.Addr()); !ours || o.vip.Addr().Is6() != f.V6 || standIns(f).Contains(o.client.Addr()) {
			continue
		}
		if o.proto == unix.IPPROTO_UDP {
			if o.left -= shorterUDP; o.left <= 0 {
				continue
			}
		}
		c := o.tracked(n, f, remote(o.replica.Addr()))
		if was, ok := known[key{c.Proto, c.Orig}]; ok && was.DstNAT {
			continue
		} else if ok {
			if err := was.Delete(); err != nil {
				return added, err
			}
		}
		// The file may list a connection twice, and another connection may have its ports by now.
		if err := c.Create(o.left); err != nil && !errors.Is(err, unix.EEXIST) {
			return added, err
		}
		added++
	}
	return added, nil
}

// remoteness returns a function that reports whether a replica is on another node. It asks the routes, because a new
// agent may not know all tasks yet.
func remoteness() func(netip.Addr) bool {
	vx, noLink := netlink.LinkByName(reserved.DevVXLAN)
	known := map[netip.Addr]bool{}
	return func(a netip.Addr) bool {
		if _, ok := known[a]; !ok && noLink == nil {
			routes, _ := netlink.RouteGet(a.AsSlice()) // without a route, its connections are dead anyway
			known[a] = len(routes) > 0 && routes[0].LinkIndex == vx.Attrs().Index
		}
		return known[a]
	}
}

// oldConn is a connection of IPVS that can still carry data.
type oldConn struct {
	proto                uint8
	client, vip, replica netip.AddrPort
	left                 time.Duration
}

// tracked returns the entry of conntrack that does to packets what the old rules and IPVS did.
func (o oldConn) tracked(n vip.Network, f kern.Family, remote bool) nft.Conn {
	client, seen := o.client, o.client
	outside := !slices.ContainsFunc(n.Subnets, func(p netip.Prefix) bool { return p.Contains(client.Addr()) })
	if o.proto != unix.IPPROTO_SCTP {
		client = netip.AddrPortFrom(client.Addr(), Flip(client.Port()))
		if outside && remote {
			seen = netip.AddrPortFrom(seen.Addr(), flipAway(seen.Port()))
		}
	}
	if gateway, ok := kern.Hairpin(n, f); ok && client.Addr() == o.replica.Addr() {
		seen = netip.AddrPortFrom(gateway, seen.Port())
	}
	c := nft.Conn{Proto: o.proto, Orig: nft.Tuple{Src: client, Dst: o.vip}, Reply: nft.Tuple{Src: o.replica, Dst: seen}}
	if outside {
		c.Mark = spec.NodeMarkBase
	}
	return c
}

// parseConns reads lines like "TCP 0A000105 6C40 0A000102 0050 0A00010A 0050 ESTABLISHED 7949" (ip_vs_conn_seq_show).
// It leaves out closed connections, and the templates of affinity.
func parseConns(r io.Reader) ([]oldConn, error) {
	protocols := map[string]uint8{"TCP": unix.IPPROTO_TCP, "UDP": unix.IPPROTO_UDP, "SCTP": unix.IPPROTO_SCTP}
	var out []oldConn
	lines := bufio.NewScanner(r)
	for lines.Scan() {
		w := strings.Fields(lines.Text())
		if len(w) < 9 || protocols[w[0]] == 0 || slices.Contains([]string{"TIME_WAIT", "CLOSE", "CLOSED"}, w[7]) {
			continue
		}
		client, err1 := parseEnd(w[1], w[2])
		to, err2 := parseEnd(w[3], w[4])
		replica, err3 := parseEnd(w[5], w[6])
		seconds, err4 := strconv.ParseUint(w[8], 10, 20)
		if errors.Join(err1, err2, err3) != nil {
			return nil, fmt.Errorf("read the connections of IPVS: line %q is not understood", lines.Text())
		} else if err4 == nil { // else it has just expired
			out = append(out, oldConn{protocols[w[0]], client, to, replica, time.Duration(seconds+1) * time.Second})
		}
	}
	if err := lines.Err(); err != nil {
		return nil, fmt.Errorf("read the connections of IPVS: %w", err)
	}
	return out, nil
}
