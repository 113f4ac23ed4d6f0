package serviceflags

import (
	"fmt"
	"slices"
	"strings"

	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/cmd/shoal/internal/complete"
	"github.com/shoalnet/shoal/spec"
)

// networkSettings are about the name, the networks and the addresses of a service or task.
var networkSettings = []setting{
	value[string]{
		name: "name", on: Create, attached: true, help: "service name, which is also its DNS name",
		set: func(d *draft, name string) error { d.Spec.Name = name; return nil },
	},
	list{
		name: "network", on: tasks, attached: true, offer: complete.Networks,
		help: "connect to a network: NAME, or name=NAME,alias=ALIAS,ip=IP (default \"default\"; repeatable)",
		add:  variant{help: "add a network, as in 'svc create --network'"},
		rm:   variant{help: "remove a network", offer: complete.NetworksOfService},
		put:  addNetworks, remove: removeNetworks,
	},
	rule{Update, keepsANetwork},
	list{
		name: "network-alias", on: tasks, commas: true, attached: true,
		help: "add an alias on each network (repeatable)",
		add:  variant{help: "add an alias on every network of the service"},
		// A network that the same update adds keeps the aliases that come with it.
		rm:     variant{help: "remove an alias from every network of the service", order: early},
		put:    addAliases,
		remove: func(d *draft, aliases []string) error { d.RemoveAliases(aliases); return nil },
	},
	value[string]{
		name: "vip", on: tasks, attached: true, help: "virtual IP on the first network (default: a free one)",
		update: variant{help: "virtual IP on the first network"},
		run:    variant{name: "ip", help: "IPv4 or IPv6 address on the first network (default: a free one)"},
		set:    setAddress,
	},
	value[string]{
		name: "endpoint-mode", attached: true, def: spec.EndpointModeVIP, always: true,
		help:    "endpoint mode: vip (one load-balanced address) or dnsrr (the replicas' addresses)",
		update:  variant{help: "endpoint mode: vip or dnsrr", noDefault: true},
		choices: []string{spec.EndpointModeVIP, spec.EndpointModeDNSRR},
		set:     func(d *draft, mode string) error { d.Spec.EndpointMode = mode; return nil },
	},
}

func addNetworks(d *draft, networks []string) error {
	if d.flags.command == Run && len(networks) == 1 {
		if task, ok := strings.CutPrefix(networks[0], spec.SharedNetwork); ok && task != "" {
			d.sharesWith = task
			return nil
		}
	}
	for _, n := range networks {
		a, err := parseAttachment(n)
		if err != nil {
			return err
		}
		d.Spec.Networks = append(d.Spec.Networks, a)
	}
	return nil
}

// parseAttachment parses a value of --network: a name, or Docker's name=…,alias=…,ip=….
func parseAttachment(n string) (*shoalv1.NetworkAttachment, error) {
	if strings.HasPrefix(n, spec.SharedNetwork) {
		return nil, fmt.Errorf("--network %s can't be combined with other networks, and works only for single tasks: "+
			"use it alone, with 'shoal run'", n)
	}
	a := &shoalv1.NetworkAttachment{Network: n}
	if strings.Contains(n, "=") {
		a.Network = ""
		for _, kv := range strings.Split(n, ",") {
			k, v, _ := strings.Cut(kv, "=")
			switch k {
			case "name":
				a.Network = v
			case "alias":
				a.Aliases = append(a.Aliases, v)
			case "ip", "ip6", "vip":
				a.Addrs = append(a.Addrs, v)
			case "mac-address":
				a.Mac = strings.ToLower(v)
			default:
				return nil, fmt.Errorf("--network %q: key %q is unknown: use name, alias, ip or mac-address", n, k)
			}
		}
	}
	if a.Network == "" {
		return nil, fmt.Errorf("--network %q names no network", n)
	}
	return a, nil
}

func removeNetworks(d *draft, networks []string) error {
	for _, n := range networks {
		found, _, err := d.flags.agent().Networks(d.ctx, n)
		if err != nil {
			return err
		}
		d.Spec.Networks = slices.DeleteFunc(d.Spec.Networks, func(a *shoalv1.NetworkAttachment) bool {
			return a.Network == found[0].Id
		})
	}
	return nil
}

// keepsANetwork refuses to remove a service's last network, because it would then join the default one.
func keepsANetwork(d *draft) error {
	if len(d.Spec.GetNetworks()) > 0 || !d.flags.cmd.Flags().Changed("network-rm") {
		return nil
	}
	return fmt.Errorf("that network is the only one of service %s: name another with --network-add, such as %s or %s",
		d.Spec.GetName(), spec.DefaultNetwork, spec.NoneNetwork)
}

// networksOrDefault returns the networks of a new service or task, after adding the default network if it has none.
func (d *draft) networksOrDefault() []*shoalv1.NetworkAttachment {
	if len(d.Spec.Networks) == 0 {
		d.Spec.Networks = []*shoalv1.NetworkAttachment{{Network: spec.DefaultNetwork}}
	}
	return d.Spec.Networks
}

func addAliases(d *draft, aliases []string) error {
	switch {
	case d.updating():
		d.AddAliases(aliases)
	case len(aliases) > 0:
		for _, a := range d.networksOrDefault() {
			a.Aliases = slices.Concat(aliases, a.Aliases)
		}
	}
	return nil
}

func setAddress(d *draft, addr string) error {
	switch {
	case d.updating() && len(d.Spec.Networks) > 0:
		d.Spec.Networks[0].Addrs = []string{addr}
	case !d.updating() && addr != "":
		a := d.networksOrDefault()[0]
		a.Addrs = append(a.Addrs, addr)
	}
	return nil
}
