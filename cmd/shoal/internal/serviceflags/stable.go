package serviceflags

import (
	"fmt"
	"net"
	"slices"
	"strings"

	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/spec"
)

// stableSettings are about the addresses of replicas. They come after the networks.
var stableSettings = []setting{
	value[bool]{
		name:   "stable-addresses",
		help:   "give each slot the same addresses for as long as it exists (default: on with a volume for each slot)",
		update: variant{help: "give each slot the same addresses for as long as it exists; running replicas keep theirs"},
		set: func(d *draft, on bool) error {
			if d.Spec.StableAddresses = spec.StableOff; on {
				d.Spec.StableAddresses = spec.StableOn
			}
			return nil
		},
	},
	value[[]string]{
		name: "ip",
		help: "address of the only replica, like 10.0.1.50 on the first network, or NETWORK=ADDRESS (repeatable)",
		update: variant{help: "address of the only replica, like 10.0.1.50 on the first network, or NETWORK=ADDRESS; " +
			"without an address, the choice ends (repeatable)"},
		set: chooseAddresses,
	},
	value[[]string]{
		name: "mac-address", on: tasks,
		help: "MAC address of the only replica, like 02:42:ac:11:00:02 on the first network, or NETWORK=ADDRESS (repeatable)",
		update: variant{help: "MAC address of the only replica, like 02:42:ac:11:00:02 on the first network, or NETWORK=ADDRESS; " +
			"without an address, the choice ends (repeatable)"},
		run: variant{help: "MAC address, like 02:42:ac:11:00:02 on the first network, or NETWORK=ADDRESS (repeatable)"},
		set: chooseMACs,
	},
}

// chooseAddresses applies the values of --ip. In an update, an address replaces the one of its family.
func chooseAddresses(d *draft, values []string) error {
	given := map[*shoalv1.NetworkAttachment][]string{}
	for _, value := range values {
		network, text, named := strings.Cut(value, "=")
		if !named {
			network, text = "", value
		}
		a, err := d.attachment(network)
		if err != nil {
			return fmt.Errorf("--ip %s: %w", value, err)
		}
		switch {
		case value == "":
			for _, a := range d.Spec.Networks {
				a.ReplicaAddrs = nil
			}
			continue
		case text == "":
			a.ReplicaAddrs = nil
			continue
		}
		addr, err := spec.ParseAddr(text)
		if err != nil {
			return fmt.Errorf("--ip %s: %q is not an address: use one like 10.0.1.50", value, text)
		}
		sameFamily := func(other string) bool { return strings.Contains(other, ":") == addr.Is6() }
		if slices.ContainsFunc(given[a], sameFamily) {
			return fmt.Errorf("--ip %s: the replica has one address of each IP version on a network: "+
				"name another network, as in --ip NETWORK=%s", value, text)
		}
		given[a] = append(given[a], addr.String())
		a.ReplicaAddrs = append(slices.DeleteFunc(a.ReplicaAddrs, sameFamily), addr.String())
	}
	return nil
}

// chooseMACs applies the values of --mac-address.
func chooseMACs(d *draft, values []string) error {
	for _, value := range values {
		network, text, named := strings.Cut(value, "=")
		if !named {
			network, text = "", value
		}
		a, err := d.attachment(network)
		if err != nil {
			return fmt.Errorf("--mac-address %s: %w", value, err)
		}
		mac, err := net.ParseMAC(text)
		if err != nil && text != "" {
			return fmt.Errorf("--mac-address %s: %q is not a MAC address: use one like 02:42:ac:11:00:02", value, text)
		}
		a.Mac = mac.String()
		for i := 0; value == "" && i < len(d.Spec.Networks); i++ {
			d.Spec.Networks[i].Mac = ""
		}
	}
	return nil
}

// attachment returns the service's attachment to a network, or its first one for an empty name.
func (d *draft) attachment(network string) (*shoalv1.NetworkAttachment, error) {
	all := d.networksOrDefault()
	find := func(ref string) int {
		return slices.IndexFunc(all, func(a *shoalv1.NetworkAttachment) bool { return ref == "" || a.Network == ref })
	}
	i := find(network)
	if i < 0 && d.updating() {
		found, _, err := d.flags.agent().Networks(d.ctx, network)
		if err != nil {
			return nil, err
		}
		i = find(found[0].Id)
	}
	if i < 0 {
		return nil, fmt.Errorf("the service is not on network %s: add that network, too", network)
	}
	return all[i], nil
}
