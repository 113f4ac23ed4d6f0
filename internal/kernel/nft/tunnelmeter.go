package nft

import (
	"encoding/binary"
	"net/netip"
	"time"

	"golang.org/x/sys/unix"

	"github.com/shoalnet/shoal/internal/kernel/reserved"
)

// TunnelMeters names the chains that have to see each VXLAN packet that a node sends, and that it receives: see
// [Rules.Meter]. local is where the node receives VXLAN, at a device with a name and an index.
func (k *Rules) TunnelMeters(local netip.AddrPort, device string, index int) (sent, received string) {
	out, in := tunnelPackets(local, device, index)
	return k.tunnelMeter(out, false, " has to see each VXLAN packet", reserved.Output, reserved.Postrouting),
		k.tunnelMeter(in, false, " has to see each VXLAN packet", reserved.Prerouting, reserved.Input)
}

// TunnelChanger names a chain that marks, classifies or changes the VXLAN packets that a node sends.
func (k *Rules) TunnelChanger(local netip.AddrPort, device string, index int) string {
	out, _ := tunnelPackets(local, device, index)
	return k.tunnelMeter(out, true, " marks or changes VXLAN packets", reserved.Output, reserved.Postrouting)
}

func (k *Rules) tunnelMeter(p *Packet, changers bool, does string, points ...string) string {
	for _, point := range points {
		if chain := k.meter(point, p, changers); chain != "" {
			return chain + does
		}
	}
	return ""
}

func tunnelPackets(local netip.AddrPort, device string, index int) (out, in *Packet) {
	udp := append(binary.BigEndian.AppendUint16([]byte{0, 0}, local.Port()), 0, 0, 0, 0)
	other := netip.MustParseAddr("192.0.2.1") // RFC 5737 and RFC 3849; it stands for any node
	if local.Addr().Is6() {
		other = netip.MustParseAddr("2001:db8::1")
	}
	out, in = NewPacket(local.Addr(), other, unix.IPPROTO_UDP, udp), NewPacket(other, local.Addr(), unix.IPPROTO_UDP, udp)
	out.OIF, out.OIFIndex, in.IIF, in.IIFIndex = device, index, device, index
	for _, p := range []*Packet{out, in} {
		p.Untracked, p.IsLocal = true, func(a netip.Addr) bool { return a == local.Addr() }
	}
	return out, in
}

// legacyPeriod is the least time between two readings of tables that may not have changed.
const legacyPeriod = 500 * time.Millisecond

// RulesWatch reads the rules of one namespace when they may have changed. The zero value reads them at once.
type RulesWatch struct {
	generation uint32
	next       time.Time // the earliest time of the next reading
}

// Changed returns the rules, or nil if the last reading still counts. Huge tables may change all the time, so it
// reads at most a thousand rules a second on average.
func (w *RulesWatch) Changed() (*Rules, error) {
	generation, err := Generation()
	// The tables of iptables-legacy have no generation.
	same := generation == w.generation && (time.Since(w.next) < legacyPeriod || LegacyTables() == nil)
	if err != nil || !w.next.IsZero() && (same || time.Now().Before(w.next)) {
		return nil, err
	}
	rules, err := ReadRules()
	if err != nil {
		return nil, err
	}
	*w = RulesWatch{generation, time.Now().Add(time.Duration(rules.Len()) * time.Millisecond)}
	return rules, nil
}
