package lab

import (
	"fmt"
	"strings"

	"github.com/safchain/ethtool"
	"github.com/vishvananda/netlink"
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
)

// fitCard sets the offloads of one end of a node's cable, in the current namespace.
func (l *Lab) fitCard(device netlink.Link) error {
	if l.Cards != CardsVirtio || device.Type() != "veth" {
		return nil
	}
	name := device.Attrs().Name
	e, err := ethtool.NewEthtool()
	if err != nil {
		return fmt.Errorf("set the offloads of %s: %w", name, err)
	}
	defer e.Close()
	// The names of the features differ between kernels.
	have, err := e.FeaturesWithState(name)
	if err != nil {
		return fmt.Errorf("read the offloads of %s: %w", name, err)
	}
	want := map[string]bool{}
	for feature, state := range have {
		if state.Available && leavesWorkUndone(feature) {
			want[feature] = false
		}
	}
	if err := e.Change(name, want); err != nil {
		return fmt.Errorf("set the offloads of %s: %w", name, err)
	}
	return nil
}

// leavesWorkUndone reports whether a feature lets a veth device skip what a card does: to sum or split packets.
// Without the feature, the kernel does that before the device.
func leavesWorkUndone(feature string) bool {
	return strings.Contains(feature, "checksum") || feature == "tx-gso-list" ||
		strings.HasSuffix(feature, "-segmentation") && feature != "tx-generic-segmentation"
}
