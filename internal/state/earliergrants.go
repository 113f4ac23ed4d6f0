package state

import (
	"net/netip"
	"slices"
	"strconv"

	"github.com/shoalnet/shoal/spec"
)

// earlierGrants returns the grants that a user lacks for what releases up to 0.3.0 allowed: the subnets and ports
// that the user's stacks have, and all commands for granted volumes.
func earlierGrants(u spec.User, pools []netip.Prefix, networks []spec.Network, services []spec.Service) (out []string) {
	if u.Role != spec.RoleDeploy {
		return nil
	}
	var has []spec.Grant
	for _, text := range u.Grants {
		if g, err := spec.ParseGrant(text); err == nil {
			has = append(has, g)
		}
	}
	add := func(kind, value string) {
		g := spec.Grant{Kind: kind, Value: value}
		if len(u.Grants)+len(out) < spec.MaxUserGrants && !slices.ContainsFunc(has, func(h spec.Grant) bool { return h.Covers(g) }) {
			has, out = append(has, g), append(out, g.String())
		}
	}
	for _, n := range networks {
		for _, p := range n.Subnets {
			pooled := slices.ContainsFunc(pools, func(f netip.Prefix) bool { return f.Contains(p.Addr()) && f.Bits() <= p.Bits() })
			if u.Deploys(spec.StackOf(n.Labels)) && p.Addr().IsPrivate() && !pooled {
				add(spec.GrantSubnet, p.String())
			}
		}
	}
	for _, v := range services {
		for _, p := range v.Spec.Ports {
			offset := int(p.Published) - spec.DefaultEncryptionPort
			if u.Deploys(spec.StackOf(v.Spec.Labels)) && p.Protocol == spec.UDP && offset >= 0 && offset < spec.MaxEncryptionKeys {
				add(spec.GrantPort, strconv.Itoa(int(p.Published)))
			}
		}
	}
	for _, g := range slices.Clone(has) {
		if g.Kind == spec.GrantVolume {
			add(spec.GrantManageVolume, g.Value)
		}
	}
	return out
}
