package stack

import (
	"cmp"
	"fmt"
	"maps"
	"net/netip"
	"slices"

	"github.com/compose-spec/compose-go/v2/types"

	"github.com/shoalnet/shoal/api"
	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/spec"
)

// This file has stable addresses, and the keys ipv4_address and ipv6_address.

// parseStable reads the key stable-addresses.
func parseStable(word string) (string, error) {
	on, err := parseSwitch(word)
	if on {
		return spec.StableOn, err
	}
	return spec.StableOff, err
}

// chosenAddress is a value of ipv4_address or ipv6_address.
type chosenAddress struct{ network, text string }

// chosenAddresses returns the addresses that a service of the files chooses.
func (f *File) chosenAddresses(stack string, s types.ServiceConfig) (out []chosenAddress) {
	for _, key := range slices.Sorted(maps.Keys(s.Networks)) {
		n, of := s.Networks[key], f.Project.Networks[key]
		if n == nil {
			continue
		}
		for _, text := range []string{n.Ipv4Address, n.Ipv6Address} {
			if text != "" {
				out = append(out, chosenAddress{scoped(stack, key, of.Name, bool(of.External)), text})
			}
		}
	}
	return out
}

// attachmentTo returns the index of a spec's attachment to a network, or -1.
func (c cluster) attachmentTo(s spec.ServiceSpec, network string) int {
	ref := cmp.Or(c.networks[network].GetId(), network)
	return slices.IndexFunc(s.Networks, func(a spec.NetworkAttachment) bool { return a.Network == ref })
}

// chooseAddresses gives a spec the addresses that its file chooses. It fails if the service can't have them, because
// their users would reach somebody else.
func (p *Plan) chooseAddresses(v Service, out *spec.ServiceSpec, now cluster) error {
	out.Networks = slices.Clone(out.Networks)
	for i := range out.Networks {
		out.Networks[i].ReplicaAddrs, out.Networks[i].MAC = nil, ""
	}
	if len(v.chosen) == 0 {
		return nil
	}
	for _, c := range v.chosen {
		addr, err := spec.ParseAddr(c.text)
		if err != nil {
			return fmt.Errorf("%q is not an address: correct it, or remove it", c.text)
		}
		i := now.attachmentTo(*out, c.network)
		if i < 0 {
			return fmt.Errorf("it has no address on network %s: remove the address %s", c.network, c.text)
		}
		out.Networks[i].ReplicaAddrs = append(out.Networks[i].ReplicaAddrs, addr)
	}
	return mayChoose(v, *out, "ipv4_address and ipv6_address")
}

// mayChoose says why a service can't have the addresses of a spec, which some keys have chosen.
func mayChoose(v Service, s spec.ServiceSpec, keys string) error {
	switch err := s.Validate(); {
	case err != nil:
		return fmt.Errorf("%w; or remove %s", err, keys)
	case v.Canary != nil:
		return fmt.Errorf("the two versions of a canary can't share an address: remove the canary, or %s", keys)
	}
	return nil
}

// sparing returns a spec as a request that asks its networks to spare the addresses which the plan's services choose.
// Its virtual IPs and replicas could otherwise get one before the service that chooses it exists.
func (p *Plan) sparing(s spec.ServiceSpec, now cluster) *shoalv1.ServiceSpec {
	s = s.Clone()
	for _, v := range p.order {
		if v.file == nil || !v.updated || !v.want.AsksStableAddresses() {
			continue
		}
		for _, c := range v.file.chosen {
			addr, err := netip.ParseAddr(c.text)
			if i := now.attachmentTo(s, c.network); i >= 0 && err == nil {
				s.Networks[i].Spare = append(s.Networks[i].Spare, addr)
			}
		}
	}
	return api.ServiceSpec(s)
}
