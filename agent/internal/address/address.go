// Package address lets a node stay the same node when its machine gets another address.
//
// node.json has the device of each address. If an address is gone and its device has another, the agent starts the
// node's parts again with that one, and the next report tells the leader. A manager also tells the other nodes itself,
// because they may need its new address to find or elect a leader.
package address

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/netip"
	"slices"
	"time"

	"github.com/shoalnet/shoal/internal/node/assignment"
	"github.com/shoalnet/shoal/internal/node/identity"
	"github.com/shoalnet/shoal/internal/peer"
	"github.com/shoalnet/shoal/spec"
)

// twinWait is how long a machine waits for an answer at the node's former address.
const twinWait = time.Second

// Machine is what decides a node's addresses.
type Machine struct {
	// Flag is the agent's --advertise-addr: an address, a device's name, or empty.
	Flag string
	// Assignment returns the last one, or nil. It has the floating addresses, which are no machine's own.
	Assignment func() *assignment.Assignment
	// Addrs lists the machine's addresses; nil: those of the kernel.
	Addrs func() ([]identity.Home, error)
}

// LostError says that the machine lacks an address of the node.
type LostError struct {
	Node string
	Addr netip.Addr
	// Taken is set if another machine responds at the address, and may be this node.
	Taken bool
}

func (e *LostError) Error() string {
	return fmt.Sprintf("node %s joined with the address %s, which this machine doesn't have", e.Node, e.Addr)
}

// Hint says what to do.
func (e *LostError) Hint() string {
	if e.Taken {
		return "another machine has that address; to move the node here, switch that machine off and restart this agent; " +
			"if this disk is a copy of another node's, run 'shoal leave --force' here and join again"
	}
	return "restore the address, or restart the agent with --advertise-addr and another address of this machine"
}

// ErrElsewhere is why a machine stops being a node that the leader has found at another address.
var ErrElsewhere = errors.New("this node runs on another machine")

// Only returns a Machine.Addrs for an agent that shares its network namespace, and owns just one address of it. It
// returns nil for the zero address.
func Only(addr netip.Addr) func() ([]identity.Home, error) {
	if !addr.IsValid() {
		return nil
	}
	return func() ([]identity.Home, error) {
		return []identity.Home{{Prefix: netip.PrefixFrom(addr, addr.BitLen())}}, nil
	}
}

// list returns the addresses that a node can have.
func (m Machine) list() ([]identity.Home, error) {
	if m.Addrs != nil {
		return m.Addrs()
	}
	devices, err := net.Interfaces()
	var out []identity.Home
	for _, d := range devices {
		addrs, _ := d.Addrs() // a device may have gone meanwhile
		for _, a := range addrs {
			if p, err := netip.ParsePrefix(a.String()); err == nil && p.Addr().IsGlobalUnicast() {
				out = append(out, identity.Home{Prefix: p, Device: d.Name, MAC: d.HardwareAddr.String()})
			}
		}
	}
	return out, err
}

// whole reports whether the machine has all of a node's addresses. It runs every second, so it lists the machine's
// addresses only if a route lookup leaves a doubt.
func (m Machine) whole(id identity.Identity) bool {
	lacks := func(a netip.Addr) bool { return !isOwnSource(a) && !identity.OwnAddr(a) }
	return m.Addrs == nil && !slices.ContainsFunc(bound(id), lacks)
}

// isOwnSource reports whether the kernel would send to an address from that same address, which makes it a local one.
// It is false for a secondary address. connect(2) of a UDP socket sends nothing.
func isOwnSource(a netip.Addr) bool {
	const discardPort = 9
	c, err := net.DialUDP("udp", nil, net.UDPAddrFromAddrPort(netip.AddrPortFrom(a, discardPort)))
	if err != nil {
		return false
	}
	defer c.Close()
	from, ok := c.LocalAddr().(*net.UDPAddr)
	return ok && from.AddrPort().Addr().Unmap() == a
}

// move is the replacement of one address.
type move struct{ from, to identity.Home }

// plan returns the node's homes as they are now, and the moves that lead there. It returns a *LostError if an address
// has no replacement.
func (m Machine) plan(id identity.Identity) (homes []identity.Home, moves []move, err error) {
	have, err := m.list()
	if err != nil {
		return id.Homes, nil, nil // nothing is known, so nothing changes
	}
	for _, a := range bound(id) {
		at := func(h identity.Home) bool { return h.Prefix.Addr() == a }
		if i := slices.IndexFunc(have, at); i >= 0 {
			homes = append(homes, have[i])
			continue
		}
		from := identity.Home{Prefix: netip.PrefixFrom(a, a.BitLen())}
		if i := slices.IndexFunc(id.Homes, at); i >= 0 {
			from = id.Homes[i]
		}
		to, found := m.replacement(from, have, a == id.Listen())
		if !found {
			return nil, nil, &LostError{Node: id.Name, Addr: a}
		}
		homes, moves = append(homes, to), append(moves, move{from, to})
	}
	return homes, moves, nil
}

// bound returns the addresses that a node listens on, and that can change.
func bound(id identity.Identity) []netip.Addr {
	if id.Solo || id.InMesh() {
		return nil
	}
	return slices.DeleteFunc(slices.Compact([]netip.Addr{id.Listen(), id.DataPath()}), func(a netip.Addr) bool {
		return !a.IsGlobalUnicast()
	})
}

// replacement chooses the address that takes the place of a lost one. It never takes one of another device and another
// subnet by itself: that could put a node whose VPN is down on the Internet.
func (m Machine) replacement(lost identity.Home, have []identity.Home, advertised bool) (identity.Home, bool) {
	var floating []netip.Addr
	if a := m.Assignment(); a != nil {
		for _, f := range a.Addresses {
			floating = append(floating, f.Addrs...)
		}
	}
	old := lost.Prefix.Addr()
	near := func(h identity.Home) bool { return h.Prefix.Contains(old) }
	for _, fits := range []func(identity.Home) bool{
		func(h identity.Home) bool { return advertised && m.names(h) },
		func(h identity.Home) bool { return h.Device == lost.Device && near(h) },
		func(h identity.Home) bool { return h.Device == lost.Device },
		near,
	} {
		for _, h := range have {
			if a := h.Prefix.Addr(); a.Is4() == old.Is4() && !slices.Contains(floating, a) && fits(h) {
				return h, true
			}
		}
	}
	return identity.Home{}, false
}

// names reports whether the agent's flag names an address.
func (m Machine) names(h identity.Home) bool {
	flag := m.Flag
	if host, _, err := net.SplitHostPort(flag); err == nil {
		flag = host
	}
	a, _ := spec.ParseAddr(flag)
	return flag == h.Device || a == h.Prefix.Addr()
}

// Settle gives an identity the addresses that the machine has now, and saves it if they have changed. It returns a
// *LostError if the node can't start. present reports whether any machine responds at an address.
func (m Machine) Settle(ctx context.Context, id *identity.Identity, creds *peer.Credentials,
	present func(context.Context, netip.AddrPort) bool, dataDir string, log *slog.Logger,
) error {
	if m.whole(*id) {
		return nil
	}
	homes, moves, err := m.plan(*id)
	if err != nil || len(moves) == 0 {
		return err
	}
	for _, mv := range moves {
		if m.taken(ctx, *id, mv, creds, present) {
			return &LostError{Node: id.Name, Addr: mv.from.Prefix.Addr(), Taken: true}
		}
	}
	for _, a := range []*netip.Addr{&id.Addr, &id.ListenAddr, &id.DataPathAddr} {
		if i := slices.IndexFunc(moves, func(mv move) bool { return mv.from.Prefix.Addr() == *a }); i >= 0 {
			log.Warn("this node has another address", "was", *a, "is", moves[i].to.Prefix.Addr())
			*a = moves[i].to.Prefix.Addr()
		}
	}
	id.Homes, id.Moved = homes, true
	if err := id.Save(dataDir); err != nil {
		log.Warn("can't save this node's new address; the next agent finds it again", "error", err)
	}
	return nil
}

// taken reports whether the node may still be at its former address, so that this machine has only a copy of its disk.
func (m Machine) taken(ctx context.Context, id identity.Identity, mv move, creds *peer.Credentials,
	present func(context.Context, netip.AddrPort) bool,
) bool {
	if mv.from.MAC != "" && mv.from.MAC == mv.to.MAC {
		return false // it is the same machine
	}
	ctx, cancel := context.WithTimeout(ctx, twinWait)
	defer cancel()
	at := netip.AddrPortFrom(mv.from.Prefix.Addr(), uint16(id.ControlPort))
	if !m.names(mv.to) {
		return present(ctx, at)
	}
	c, err := peer.New(peer.Config{Credentials: creds}).Dial(ctx, at.String(), peer.ProtoAPI, peer.IsNode(id.NodeID))
	if err == nil {
		_ = c.Close()
	}
	return err == nil
}
