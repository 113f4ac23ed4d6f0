package api

import (
	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/spec"
)

// networkConfigs are as on the wire.
func networkConfigs(in map[string]spec.NetworkConfig) map[string]*shoalv1.NetworkConfig {
	if len(in) == 0 {
		return nil
	}
	out := make(map[string]*shoalv1.NetworkConfig, len(in))
	for node, c := range in {
		out[node] = &shoalv1.NetworkConfig{Subnets: texts(c.Subnets), Gateways: texts(c.Gateways), IpRanges: texts(c.IPRanges),
			Reserved: reserved(c.Reserved), Options: c.Options}
	}
	return out
}

// toNetworkConfigs is the inverse of networkConfigs.
func toNetworkConfigs(in map[string]*shoalv1.NetworkConfig) (out map[string]spec.NetworkConfig, _ error) {
	for node, c := range in {
		n, err := ToNetwork(&shoalv1.Network{Subnets: c.GetSubnets(), Gateways: c.GetGateways(), IpRanges: c.GetIpRanges(),
			Reserved: c.GetReserved()})
		if err != nil {
			return nil, err
		}
		if out == nil {
			out = map[string]spec.NetworkConfig{}
		}
		out[node] = spec.NetworkConfig{Subnets: n.Subnets, Gateways: n.Gateways, IPRanges: n.IPRanges, Reserved: n.Reserved,
			Options: c.GetOptions()}
	}
	return out, nil
}
