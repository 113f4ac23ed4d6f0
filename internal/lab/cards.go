package lab

import (
	"errors"
	"strings"

	"github.com/vishvananda/netlink"

	"github.com/shoalnet/shoal/internal/kernel/nl"
)

// Values of Options.Cards.
const (
	// CardsVeth are plain veth devices. They pass packets of up to 64 kB whole, also in tunnels. No checksum is
	// computed or checked, so a wrong one goes unnoticed.
	CardsVeth = "veth"
	// CardsVirtio are veth devices that behave like the cards of virtual machines. They offload no tunnels. Each frame
	// on the cable fits the MTU and has its checksums, which the receiver checks.
	// GRO stays off, because it marks the sums as right, and so hides a fault in how the kernel keeps them later.
	CardsVirtio = "virtio"
	// CardsCloud are veth devices that cost what the cards of most virtual machines do. They pass large packets of plain
	// TCP whole, but the kernel has to split those of tunnels.
	CardsCloud = "cloud"
)

// fitCard sets the offloads of one end of a node's cable, in the current namespace.
func (l *Lab) fitCard(device netlink.Link) error {
	if l.Cards != CardsVirtio && l.Cards != CardsCloud || device.Type() != "veth" {
		return nil
	}
	name := device.Attrs().Name
	if l.Cards == CardsVirtio {
		return nl.SetFeatures(name, false, leavesWorkUndone)
	}
	return errors.Join(nl.SetFeatures(name, false, func(feature string) bool { return strings.HasPrefix(feature, "tx-udp_tnl-") }),
		nl.SetFeatures(name, name == card, func(feature string) bool { return feature == "rx-gro" }))
}

// leavesWorkUndone reports whether a feature lets a veth device skip what a card does: to sum or split packets.
// Without the feature, the kernel does that before the device.
func leavesWorkUndone(feature string) bool {
	return strings.Contains(feature, "checksum") || feature == "tx-gso-list" ||
		strings.HasSuffix(feature, "-segmentation") && feature != "tx-generic-segmentation"
}
