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
