package announce

import (
	"fmt"
	"net/netip"
	"slices"
	"strings"
)

// Device returns a device by its name.
func (s State) Device(name string) (Device, bool) {
	i := slices.IndexFunc(s.Devices, func(d Device) bool { return d.Name == name })
	if i < 0 {
		return Device{}, false
	}
	return s.Devices[i], true
}

// Find returns the device with a name, or without a name the device whose subnets have all addresses. Of several such
// devices it prefers one that is up, and then the narrowest subnet.
func (s State) Find(name string, addrs []netip.Addr) (Device, error) {
	if name != "" {
		d, ok := s.Device(name)
		if !ok {
			return d, fmt.Errorf("the node has no device %s", name)
		}
		return d, nil
	}
	var best Device
	most := -1
	for _, d := range s.Devices {
		bits := d.covers(addrs)
		if bits >= 0 && d.MAC != nil && (most < 0 || d.Up && !best.Up || d.Up == best.Up && bits > most) {
			best, most = d, bits
		}
	}
	if most < 0 {
		list := strings.ReplaceAll(strings.Trim(fmt.Sprint(addrs), "[]"), " ", " and ")
		return best, fmt.Errorf("no device of the node is in the subnet of %s: name one with --interface", list)
	}
	return best, nil
}

// covers returns the sum of the lengths of the device's subnets that have the addresses, or -1 if one is in none.
func (d Device) covers(addrs []netip.Addr) (sum int) {
	for _, a := range addrs {
		bits := -1
		for _, p := range d.Addrs {
			if p.Contains(a) {
				bits = max(bits, p.Bits())
			}
		}
		if bits < 0 {
			return -1
		}
		sum += bits
	}
	return sum
}

// Owner returns a device on which another program has put one of the addresses.
func (s State) Owner(addrs []netip.Addr) (Device, bool) {
	for _, d := range s.Devices {
		if slices.ContainsFunc(d.Addrs, func(p netip.Prefix) bool { return slices.Contains(addrs, p.Addr()) }) {
			return d, true
		}
	}
	return Device{}, false
}

// source returns an address of the device from which to ask for another one, or the zero Addr.
func (d Device) source(to netip.Addr) (from netip.Addr) {
	for _, p := range d.Addrs {
		if p.Contains(to) {
			return p.Addr()
		}
		if p.Addr().Is6() == to.Is6() && !from.IsValid() {
			from = p.Addr()
		}
	}
	return from
}
