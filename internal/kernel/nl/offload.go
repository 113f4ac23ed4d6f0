package nl

import (
	"errors"
	"fmt"

	"github.com/safchain/ethtool"
	"github.com/vishvananda/netlink"
)

// checksumFeature lets a virtual device pass packets on without their checksums. The kernel also splits large packets
// before a device that lacks it.
const checksumFeature = "tx-checksum-ip-generic"

// gsoMaxSegs is the kernel's default for a device (GSO_MAX_SEGS in linux/netdevice.h).
const gsoMaxSegs = 65535

// SetChecksumOffload says whether a device of the thread's namespace may leave checksums and segmentation to the
// device below it.
func SetChecksumOffload(dev string, on bool) error {
	e, err := ethtool.NewEthtool()
	if err == nil {
		defer e.Close()
		err = e.Change(dev, map[string]bool{checksumFeature: on})
	}
	if err != nil {
		return fmt.Errorf("set %s of device %s: %w", checksumFeature, dev, err)
	}
	return nil
}

// SetFeatures switches those features of a device in the thread's namespace that it can change, and that chosen
// selects. Their names differ between kernels.
func SetFeatures(dev string, on bool, chosen func(name string) bool) error {
	e, err := ethtool.NewEthtool()
	if err != nil {
		return fmt.Errorf("set the offloads of %s: %w", dev, err)
	}
	defer e.Close()
	have, err := e.FeaturesWithState(dev)
	if err != nil {
		return fmt.Errorf("read the offloads of %s: %w", dev, err)
	}
	want := map[string]bool{}
	for name, state := range have {
		if state.Available && chosen(name) {
			want[name] = on
		}
	}
	if err := e.Change(dev, want); err != nil {
		return fmt.Errorf("set the offloads of %s: %w", dev, err)
	}
	return nil
}

// TunnelOffload tells whether a device of the thread's namespace can split the large packets of a tunnel, and whether it does.
func TunnelOffload(dev string) (ethtool.FeatureState, error) {
	const feature = "tx-udp_tnl-segmentation"
	e, err := ethtool.NewEthtool()
	if err != nil {
		return ethtool.FeatureState{}, err
	}
	defer e.Close()
	features, err := e.FeaturesWithState(dev)
	state, known := features[feature]
	if err == nil && !known {
		err = fmt.Errorf("device %s doesn't know %s", dev, feature)
	}
	return state, err
}

// NoOffload reports whether [SetNoOffload] has marked a device. The mark is a limit of one segment for a packet. So
// Shoal finds its own setting in a list of devices, and leaves alone what an operator has set by ethtool.
func NoOffload(l netlink.Link) bool { return l.Attrs().GSOMaxSegs == 1 }

// CheckNoOffload returns an error if a device of the thread's namespace offloads checksums.
func CheckNoOffload(l netlink.Link) error {
	e, err := ethtool.NewEthtool()
	if err != nil {
		return err
	}
	defer e.Close()
	features, err := e.Features(l.Attrs().Name)
	if features[checksumFeature] {
		return errors.New(checksumFeature + " is on")
	}
	return err
}

// SetNoOffload has the kernel finish a tunnel's packets before it wraps them, or undoes that. The device is in the
// thread's namespace. It keeps its mark for as long as the feature is off.
func SetNoOffload(l netlink.Link, off bool) error {
	name := l.Attrs().Name
	if off {
		if err := netlink.LinkSetGSOMaxSegs(l, 1); err != nil {
			return fmt.Errorf("limit the segments of device %s: %w", name, err)
		}
		return SetChecksumOffload(name, false)
	}
	if !NoOffload(l) {
		return nil
	}
	if err := SetChecksumOffload(name, true); err != nil {
		return err
	}
	if err := netlink.LinkSetGSOMaxSegs(l, gsoMaxSegs); err != nil {
		return fmt.Errorf("lift the limit of segments of device %s: %w", name, err)
	}
	return nil
}
