package docker

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/moby/moby/api/types/network"
	"github.com/moby/moby/api/types/swarm"

	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/spec"
)

// mtuOptions are those by which Docker's users set the largest packet of a network.
var mtuOptions = []string{"com.docker.network.driver.mtu", "mtu"}

// policyOption is the option by which Docker's users set a network's policy (spec.PolicyDeny).
const policyOption = "policy"

// lanOptions are those that a network on the LAN follows, or refuses because it would seem safer than it is.
var lanOptions = []string{spec.OptParent, spec.OptMacvlanMode, spec.OptIPVLANMode, spec.OptIPVLANFlag, spec.OptMTU, spec.OptMTUDocker,
	spec.OptEncrypted, spec.OptICC, policyOption}

// ToNetwork is a network as Docker's clients ask for it, in Shoal's words. The error is
// [ErrUnsupported] if Shoal lacks what is asked for. [FitNetwork] returns the warnings.
func ToNetwork(in network.CreateRequest) (*shoalv1.CreateNetworkRequest, error) {
	if r := CheckNetworkOptions(in.Options, in.Internal); r != nil {
		return nil, unsupported("%s", r.Text)
	}
	in, _ = FitNetwork(in)
	out := &shoalv1.CreateNetworkRequest{Name: in.Name, Driver: cmp.Or(in.Driver, spec.DriverBridge), Labels: in.Labels, Internal: in.Internal, Options: maps.Clone(in.Options)}
	switch {
	case in.Name == "":
		return nil, fmt.Errorf("network name cannot be blank")
	case in.Ingress:
		return nil, unsupported("ingress networks are not supported: published ports work without one")
	case in.ConfigOnly:
		out.Driver, out.ConfigOnly = "", true
	case out.Driver != spec.DriverOverlay && out.Driver != spec.DriverBridge && !spec.OnLAN(out.Driver):
		return nil, unsupported("network driver %s is not supported: use overlay, macvlan or ipvlan", out.Driver)
	}
	if in.ConfigFrom != nil {
		out.ConfigFrom = in.ConfigFrom.Network
	}
	for _, k := range mtuOptions {
		if v, ok := out.Options[k]; ok {
			n, err := strconv.ParseInt(v, 10, 32)
			if err != nil {
				return nil, fmt.Errorf("option %s=%s: want a number of bytes", k, v)
			}
			out.Mtu = int32(n)
			delete(out.Options, k)
		}
	}
	if p, ok := out.Options[policyOption]; ok {
		if err := spec.ValidatePolicy(p); err != nil {
			return nil, err
		}
		out.Policy = p
		delete(out.Options, policyOption)
	}
	out.Ipv6 = in.EnableIPv6 != nil && *in.EnableIPv6
	if i := in.IPAM; i != nil {
		if i.Driver != "" && i.Driver != "default" {
			return nil, unsupported("IPAM driver %s is not supported: omit it", i.Driver)
		}
		if len(i.Options) > 0 {
			out.IpamOptions = i.Options
		}
		for _, c := range i.Config {
			if !c.Subnet.IsValid() {
				continue
			}
			out.Subnets = append(out.Subnets, c.Subnet.String())
			if c.Gateway.IsValid() {
				out.Gateways = append(out.Gateways, c.Gateway.String())
			}
			for name, a := range c.AuxAddress {
				if out.Reserved == nil {
					out.Reserved = map[string]string{}
				}
				out.Reserved[name] = a.String()
			}
			if out.Ipv6 = out.GetIpv6() && !c.Subnet.Addr().Is6(); c.IPRange.IsValid() {
				out.IpRanges = append(out.IpRanges, c.IPRange.String())
			}
		}
	}
	return out, nil
}

// FitNetwork returns a network without the settings that a swarm accepts and that have no effect in Shoal, and a
// warning for each setting that it drops or changes.
func FitNetwork(in network.CreateRequest) (out network.CreateRequest, warnings []string) {
	warn := func(format string, args ...any) { warnings = append(warnings, fmt.Sprintf(format, args...)) }
	out = in
	out.Options = withoutKeys(in.Options, func(key, value string) bool {
		if in.ConfigOnly || spec.OnLAN(in.Driver) {
			known := slices.Contains(lanOptions, key)
			if !known {
				warn("option %s is ignored: the options are %s, %s, %s and %s", key,
					spec.OptParent, spec.OptMTU, spec.OptMacvlanMode, spec.OptIPVLANFlag)
			}
			return !known
		}
		switch key {
		case spec.OptMTU, spec.OptMTUDocker, spec.OptEncrypted, spec.OptICC, policyOption:
			return false
		case spec.OptMulticast, spec.OptMulticastRate:
			err := spec.ValidateOptions(multicastOptions(in.Options))
			if err != nil {
				warn("option %s is ignored: %v", key, err)
			}
			return err != nil
		case spec.OptICCDocker:
			if on, err := strconv.ParseBool(value); err == nil && !on && in.Driver == spec.DriverOverlay {
				warn("option %s=%s takes effect, though a swarm ignores it: remove it to let tasks reach each other",
					key, value)
			}
			return false
		}
		warn("option %s is ignored: the options are %s, %s, %s, %s and %s", key,
			spec.OptEncrypted, spec.OptMulticast, spec.OptMTU, spec.OptICC, policyOption)
		return true
	})
	if _, _, err := spec.ParseEncrypted(out.Options); err != nil { // a swarm looks only at the key
		if v := in.Options[spec.OptEncrypted]; !strings.EqualFold(v, "yes") && !strings.EqualFold(v, "on") {
			warn("option %s=%s turns encryption on, as on a swarm: remove the option to turn it off", spec.OptEncrypted, v)
		}
		out.Options[spec.OptEncrypted] = "true"
	}
	if in.IPAM != nil {
		ipam := *in.IPAM
		ipam.Config, out.IPAM = slices.Clone(ipam.Config), &ipam
		for i, c := range ipam.Config {
			if c.Subnet != c.Subnet.Masked() {
				warn("subnet %s is read as %s", c.Subnet, c.Subnet.Masked())
			}
			ipam.Config[i].Subnet, ipam.Config[i].IPRange = c.Subnet.Masked(), c.IPRange.Masked()
		}
	}
	if in.IPAM != nil && len(in.IPAM.Options) > 0 {
		warn("the options of the IPAM driver are ignored")
	}
	return out, warnings
}

// multicastOptions returns those options that decide whether a network can carry multicast.
func multicastOptions(all map[string]string) map[string]string {
	keys := []string{spec.OptMulticast, spec.OptMulticastRate, spec.OptICC, spec.OptICCDocker}
	return withoutKeys(all, func(key, _ string) bool { return !slices.Contains(keys, key) })
}

// FitAttachments returns the networks of a service, with the cluster's default network in place of two networks
// that only a swarm has. These are each node's bridge, and the ingress network, which carries the published ports
// of a service whose own networks are on the LAN. find tells whether a network exists, and whether it is on the LAN.
func FitAttachments(in []swarm.NetworkAttachmentConfig, publishes bool, find func(ref string) (exists, onLAN bool),
) (out []swarm.NetworkAttachmentConfig, warnings []string) {
	closed := len(in) > 0
	for _, a := range in {
		exists, onLAN := find(a.Target)
		closed = closed && onLAN
		if a.Target == spec.DriverBridge && !exists {
			warnings = append(warnings, fmt.Sprintf("network %s stands in for Docker's network %s: it spans all nodes",
				spec.DefaultNetwork, a.Target))
			a.Target = spec.DefaultNetwork
		}
		out = append(out, a)
	}
	if closed && publishes {
		warnings = append(warnings, fmt.Sprintf("it also joins network %s, because published ports need a network "+
			"that isn't on the LAN: name another one to use instead", spec.DefaultNetwork))
		out = append(out, swarm.NetworkAttachmentConfig{Target: spec.DefaultNetwork})
	}
	return out, warnings
}

// Asked returns what a network keeps of its request, for Docker's API to show.
func Asked(in network.CreateRequest) *shoalv1.AskedNetwork {
	out := &shoalv1.AskedNetwork{Attachable: in.Attachable, Options: in.Options}
	// Only for a bridge does Docker leave out the gateway that it has chosen.
	if in.IPAM == nil || in.ConfigOnly || cmp.Or(in.Driver, spec.DriverBridge) != spec.DriverBridge {
		return out
	}
	for _, c := range in.IPAM.Config {
		if c.Subnet.IsValid() && !c.Gateway.IsValid() {
			out.BareSubnets = append(out.BareSubnets, c.Subnet.Masked().String())
		}
	}
	return out
}

// Attachable reports whether Docker's API shows a network as attachable: as it was asked for, if that is known. Otherwise
// only the networks of a swarm are.
func Attachable(n *shoalv1.Network) bool {
	if n.GetAsked() != nil {
		return n.GetAsked().GetAttachable()
	}
	return !n.GetUnattachable() && (n.GetDriver() == spec.DriverOverlay || spec.OnLAN(n.GetDriver()))
}
