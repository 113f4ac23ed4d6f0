package stack

import (
	"cmp"
	"fmt"
	"maps"
	"slices"

	"github.com/moby/moby/api/types/network"
	"github.com/moby/moby/api/types/swarm"

	"github.com/shoalnet/shoal/internal/feature/docker"
	"github.com/shoalnet/shoal/spec"
)

// withConfig adds to the request for a swarm's network the settings of its config-only network, as far as the manager
// has that. The other nodes' engines aren't asked.
func withConfig(req networkRequest, config string, all []network.Inspect) networkRequest {
	if config == "" {
		return req
	}
	req.ConfigFrom, req.IPAM, req.Options = &network.ConfigReference{Network: config}, nil, nil
	if i := slices.IndexFunc(all, func(n network.Inspect) bool { return n.ConfigOnly && n.Name == config }); i >= 0 {
		from := toRequest(all[i])
		req.IPAM, req.Options, req.EnableIPv6 = from.IPAM, from.Options, from.EnableIPv6
	}
	return req
}

// fitConfig makes an imported network from the cluster's own config-only network of that name, or else from the
// settings that the swarm's manager has.
func (p *Plan) fitConfig(n networkRequest, now cluster) networkRequest {
	if n.ConfigFrom == nil {
		return n
	}
	config := n.ConfigFrom.Network
	if len(now.networks[config].GetConfigs()) > 0 || n.IPAM == nil {
		n.IPAM, n.Options, n.EnableIPv6 = nil, nil, nil
		return n
	}
	options := map[string]string{}
	maps.Copy(options, n.Options)
	if parent := options[spec.OptParent]; parent != "" {
		options[spec.OptParent] = spec.ParentAuto + "," + parent
	}
	n.ConfigFrom, n.Options = nil, options
	if now.networks[n.Name] == nil {
		p.Warnings = append(p.Warnings, fmt.Sprintf("network %s gets the range and the parent (%s) of the manager's %s on all nodes: "+
			"to keep each node's own, create %[3]s with --config-only for each node before the import",
			n.Name, cmp.Or(options[spec.OptParent], spec.ParentAuto), config))
	}
	return n
}

// fitLANs lets a service publish ports that is only on external networks on the LAN. Its file doesn't tell their driver.
func fitLANs(in *swarm.ServiceSpec, now cluster, own []networkRequest) (warnings []string) {
	nets := in.TaskTemplate.Networks
	if in.EndpointSpec == nil || !slices.ContainsFunc(nets, func(a swarm.NetworkAttachmentConfig) bool {
		return spec.OnLAN(now.networks[a.Target].GetDriver())
	}) {
		return nil
	}
	in.TaskTemplate.Networks, warnings = docker.FitAttachments(nets, len(in.EndpointSpec.Ports) > 0, func(name string) (bool, bool) {
		if i := slices.IndexFunc(own, func(n networkRequest) bool { return n.Name == name }); i >= 0 {
			return true, spec.OnLAN(own[i].Driver)
		}
		return true, spec.OnLAN(now.networks[name].GetDriver())
	})
	return warnings
}
