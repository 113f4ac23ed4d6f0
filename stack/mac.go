package stack

import (
	"errors"
	"fmt"
	"maps"
	"net"
	"slices"

	"github.com/compose-spec/compose-go/v2/types"

	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/internal/base/levels"
	"github.com/shoalnet/shoal/spec"
)

// This file has the key mac_address. Like ipv4_address, it is a warning where a service can't have it.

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

// chooseMACs gives a spec the MAC addresses that its file chooses. It returns a warning for each that it can't have.
func (p *Plan) chooseMACs(v Service, is *shoalv1.Service, out *spec.ServiceSpec, now cluster) (warnings []string) {
	for _, c := range v.macs {
		if with, err := p.withMAC(v, c, is, out.Clone(), now); err == nil {
			*out = with
		} else {
			warnings = append(warnings, fmt.Sprintf("%s; so the mac_address %s is ignored", v.located(err), c.text))
		}
	}
	return warnings
}

func (p *Plan) withMAC(v Service, c chosenAddress, is *shoalv1.Service, s spec.ServiceSpec, now cluster) (spec.ServiceSpec, error) {
	mac, err := net.ParseMAC(c.text)
	if err != nil {
		return s, fmt.Errorf("%q is not a MAC address", c.text)
	}
	at := -1
	for _, name := range p.macvlans(now) {
		if i := now.attachmentTo(s, name); i >= 0 && (c.network == "" || c.network == name) && (at < 0 || i < at) {
			at = i
		}
	}
	if at < 0 {
		return s, errors.New("only a network of the driver macvlan shows a MAC address to other machines")
	}
	s.Networks[at].MAC = mac.String()
	return s, p.mayChoose(v, is, s, levels.Surroundings, choosesMAC)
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

func choosesMAC(s *shoalv1.ServiceSpec) bool {
	return slices.ContainsFunc(s.GetNetworks(), func(a *shoalv1.NetworkAttachment) bool { return a.GetMac() != "" })
}
