package stack

import (
	"cmp"
	"fmt"
	"maps"
	"net"
	"slices"

	"github.com/compose-spec/compose-go/v2/types"

	"github.com/shoalnet/shoal/spec"
)

// This file has the key mac_address. Only a macvlan network shows such an address to other machines, so it is ignored
// on all others.

// chosenMACs returns the MAC addresses that a service of the files chooses. One without a network is for its first LAN.
func (f *File) chosenMACs(stack string, s types.ServiceConfig) (out []chosenAddress) {
	if s.MacAddress != "" {
		out = append(out, chosenAddress{"", s.MacAddress})
	}
	for _, key := range slices.Sorted(maps.Keys(s.Networks)) {
		if n, of := s.Networks[key], f.Project.Networks[key]; n != nil && n.MacAddress != "" {
			out = append(out, chosenAddress{scoped(stack, key, of.Name, bool(of.External)), n.MacAddress})
		}
	}
	return out
}

// chooseMACs gives a spec the MAC addresses that its file chooses. It returns a warning for each that has no macvlan network.
func (p *Plan) chooseMACs(v Service, out *spec.ServiceSpec, now cluster) (warnings []string, _ error) {
	for _, c := range v.macs {
		at := p.macvlanOf(*out, c.network, now)
		if at < 0 {
			warnings = append(warnings, v.located(fmt.Errorf("the mac_address %s is ignored: only a network of the driver macvlan "+
				"shows a MAC address to other machines", c.text)).Error())
			continue
		}
		mac, err := net.ParseMAC(c.text)
		if err != nil {
			return nil, fmt.Errorf("%q is not a MAC address: correct it, or remove it", c.text)
		}
		out.Networks[at].MAC = mac.String()
		if err := mayChoose(v, *out, "mac_address"); err != nil {
			return nil, err
		}
	}
	return warnings, nil
}

// macvlanOf returns the index of a spec's attachment to a macvlan network, or -1. Without a name, it is the first one.
func (p *Plan) macvlanOf(s spec.ServiceSpec, network string, now cluster) int {
	var found []int
	for _, name := range p.macvlans(now) {
		if i := now.attachmentTo(s, name); i >= 0 && cmp.Or(network, name) == name {
			found = append(found, i)
		}
	}
	if len(found) == 0 {
		return -1
	}
	return slices.Min(found)
}

// macvlans returns the names of the networks with that driver, in the cluster and in the plan.
func (p *Plan) macvlans(now cluster) (names []string) {
	for name, n := range now.networks {
		if n.GetDriver() == spec.DriverMacvlan {
			names = append(names, name)
		}
	}
	for _, n := range p.objects.Networks {
		if n.Driver == spec.DriverMacvlan {
			names = append(names, n.Name)
		}
	}
	return names
}
