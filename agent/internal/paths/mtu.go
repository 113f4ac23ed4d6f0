package paths

import (
	"context"
	"fmt"
	"net"
	"net/netip"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/shoalnet/shoal/internal/base/sleep"
	"github.com/shoalnet/shoal/internal/diagnosis/cause"
	"github.com/shoalnet/shoal/internal/node/doctor"
	"github.com/shoalnet/shoal/spec"
)

// sizeProber is a Prober that can also send long packets.
type sizeProber interface {
	Prober
	SendSize(to netip.Addr, seq uint16, size int) error
}

// usualMTUs are the sizes that doctor tries where the largest one doesn't arrive: those of
// jumbo frames, Ethernet, PPPoE, tunnels and clouds.
var usualMTUs = []int{8900, 8000, 4000, 1500, 1492, 1480, 1476, 1460, 1450, 1440, 1420, 1400, 1380, 1350, 1300, 1280, 1200, 1000, 800, 600}

const (
	mtuWait  = time.Second // for the answers to long packets
	mtuPeers = 16          // nodes that are tried at most
	mtuSends = 5           // of each packet at most, because some may be lost
)

// sizesTo returns the packet sizes to try where the devices of both ends allow mtu, in
// descending order.
func sizesTo(mtu int) []int {
	out := []int{mtu}
	for _, s := range usualMTUs {
		if s < mtu {
			out = append(out, s)
		}
	}
	return out
}

// mtuPeer is a node to which long packets are sent.
type mtuPeer struct {
	name    string
	router  netip.Addr
	sizes   []int // on the underlay
	largest int   // that was answered; 0: none
}

// measureMTU finds the largest packets that get to nodes and back. overhead is VXLAN's.
func measureMTU(ctx context.Context, p sizeProber, peers []mtuPeer, overhead int) {
	type sent struct{ peer, size int }
	of := map[uint16]sent{} // by sequence number
	seq := uint16(0)
	whole := func() bool {
		return !slices.ContainsFunc(peers, func(x mtuPeer) bool { return x.largest < x.sizes[0] })
	}
	// Rounds are counted, not timed, so that a stall of this process loses no answers.
	const reads = 40 // after each sending
	for round := range mtuSends * reads {
		for i, x := range peers {
			for _, size := range x.sizes {
				if round%reads != 0 || size <= x.largest {
					break
				}
				if seq++; p.SendSize(x.router, seq, size-overhead) == nil {
					of[seq] = sent{i, size}
				}
			}
		}
		err := p.Read(func(from netip.Addr, seq uint16) {
			if s, ok := of[seq]; ok && peers[s.peer].router == from {
				peers[s.peer].largest = max(peers[s.peer].largest, s.size)
			}
		})
		if err != nil || whole() || !sleep.For(ctx, mtuWait/(mtuSends*reads)) {
			return
		}
	}
}

// mtuFindings reports nodes that long packets don't reach. devs are the interfaces that send to them.
func mtuFindings(self string, devs []string, peers []mtuPeer) []doctor.Finding {
	var short []string
	least, most := 0, 0
	for _, x := range peers {
		// Without any answer the path is dead, which is another check's.
		if x.largest == 0 || x.largest == x.sizes[0] {
			continue
		}
		short = append(short, x.name)
		if least == 0 || x.largest < least {
			least = x.largest
		}
		most = max(most, x.sizes[0])
	}
	if short == nil {
		return []doctor.Finding{doctor.OK("packets of full length arrive")}
	}
	var lower []string
	for _, dev := range devs {
		lower = append(lower, fmt.Sprintf("ip link set dev %s mtu %d", dev, least))
	}
	why := cause.New(cause.ShortPaths, cause.Node, self, cause.Nodes, cause.List(short...),
		cause.Size, strconv.Itoa(least), cause.MTU, strconv.Itoa(most))
	f := doctor.Error(fmt.Sprintf("the network between %s and %s %s", self, strings.Join(short, ", "), cause.Drops(why)),
		fmt.Sprintf("raise the MTU of the switches and tunnels between the nodes, or run '%s' on each node", strings.Join(lower, "; ")))
	f.Cause = why
	return []doctor.Finding{f}
}

// deviceMTU returns the MTU of the device that has an address, or 0.
func deviceMTU(addr netip.Addr) int {
	devices, _ := net.Interfaces() // without them, the MTU is unknown
	for _, d := range devices {
		addrs, _ := d.Addrs()
		if slices.ContainsFunc(addrs, func(a net.Addr) bool {
			p, err := netip.ParsePrefix(a.String())
			return err == nil && p.Addr() == addr
		}) {
			return d.MTU
		}
	}
	return 0
}

// tryMTU sends long packets to the nodes that ask selects. It returns those that it tried.
func (w *Watcher) tryMTU(ctx context.Context, ask func(spec.Peer) bool) ([]mtuPeer, []doctor.Finding) {
	v := w.cfg.View()
	if v == nil || w.cfg.OpenProber == nil || w.cfg.UnderlayMTU == nil {
		return nil, nil
	}
	own := w.cfg.UnderlayMTU()
	var peers []mtuPeer
	for _, p := range v.Peers {
		if len(peers) < mtuPeers && own > 0 && p.MTU > 0 && ask(p) {
			peers = append(peers, mtuPeer{name: p.Name, router: spec.RouterAddr(p.Number), sizes: sizesTo(min(own, p.MTU))})
		}
	}
	if len(peers) == 0 {
		return nil, nil
	}
	conn, err := w.cfg.OpenProber(spec.OverlayNetns(w.cfg.Instance, spec.PathNetwork))
	if err != nil {
		return nil, nil // the overlay's check says what is wrong with the namespace
	}
	defer conn.Close()
	p, ok := conn.(sizeProber)
	if !ok {
		return nil, nil
	}
	measureMTU(ctx, p, peers, v.ProbeNetwork().Overhead(v.Underlay.Addr))
	return peers, mtuFindings(w.cfg.Self().Name, w.devices(), peers)
}

// CheckMTU checks that packets of full length reach the other nodes.
func (w *Watcher) CheckMTU(ctx context.Context, _ *doctor.Node, r *doctor.Report) {
	_, sizes := w.tryMTU(ctx, func(p spec.Peer) bool { return w.paths.works(p.ID) })
	r.Add("mtu", sizes...)
	if v := w.cfg.View(); v != nil {
		r.Add("mtu", tooSmallFor6(v)...)
	}
}

// tooSmallFor6 warns of networks whose shortest IPv6 packets don't fit into the underlay. Linux fragments no VXLAN over IPv6.
func tooSmallFor6(v *spec.View) []doctor.Finding {
	self, _ := v.Peer(v.Self)
	carried := self.MTU - spec.VXLANOverhead(v.Underlay.Addr)
	var names []string
	needed := carried
	for _, n := range v.Networks {
		if n.Driver == spec.DriverOverlay && !n.UsesWireGuard() && n.DeviceMTU(carried) > carried {
			names, needed = append(names, n.Name), n.DeviceMTU(carried)
		}
	}
	if len(names) == 0 || self.MTU == 0 || !v.Underlay.Addr.Is6() {
		return nil
	}
	return []doctor.Finding{doctor.Warn(
		fmt.Sprintf("this node's MTU of %d is too small for IPv6 on network %s: TCP works, but other IPv6 packets of more than %d bytes are lost",
			self.MTU, spec.Few(names), carried),
		fmt.Sprintf("raise the MTU between the nodes to %d, or use an encrypted network", self.MTU+needed-carried))}
}
