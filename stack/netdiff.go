package stack

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"

	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/docker"
	"github.com/shoalnet/shoal/spec"
)

// network plans for a network of the files. Networks can't be changed, so one that exists must
// be as the files say.
func (p *Plan) network(n networkRequest, is *shoalv1.Network) (Change, error) {
	ch, err := p.existing("network", n.Name, is != nil, is.GetLabels())
	if is != nil && p.settings.Import {
		return ch, err
	}
	want, wrong := p.networkRequest(n)
	switch {
	case wrong != nil && p.settings.Import:
		return ch, fmt.Errorf("%w: create the network with 'shoal net create %s', and import again", wrong, n.Name)
	case wrong != nil:
		return ch, fmt.Errorf("network %s: %w", n.Name, wrong)
	case err != nil:
		return ch, err
	case is == nil:
		if p.settings.Import && !n.Attachable && !want.Unattachable {
			p.Warnings = append(p.Warnings, fmt.Sprintf("network %s becomes attachable, so workers can attach containers "+
				"to it: to prevent that, upgrade all managers to feature level %d before the import", n.Name, unattachableLevel))
		}
		return ch, nil
	}
	want.Unattachable = !n.Attachable // a file that doesn't ask for it also accepts an imported network
	if err := spec.ValidateOptions(want.Options); err != nil {
		return ch, fmt.Errorf("network %s: %w", n.Name, err)
	}
	if d := networkDifferences(is, want); len(d) > 0 {
		return ch, fmt.Errorf("network %[1]s differs from the file (%[2]s), and a network can't be changed: give the new one "+
			"another name with 'name:', such as %[1]s_2, and the services move to it; or remove the stack with "+
			"'shoal stack rm %[3]s', and deploy again", n.Name, strings.Join(d, "; "), p.objects.Stack)
	}
	return ch, nil
}

// unattachableLevel is the feature level from which a network can be closed to the containers of workers.
const unattachableLevel = 7

// networkRequest returns the request that creates a network. As in Docker, a bridge is on this node. An imported
// network is attachable only if it was on the swarm.
func (p *Plan) networkRequest(n networkRequest) (*shoalv1.CreateNetworkRequest, error) {
	req, err := docker.ToNetwork(n)
	if err != nil {
		return nil, err
	}
	if req.Driver == spec.DriverBridge {
		req.Node = p.node
	}
	req.Unattachable = p.settings.Import && !n.Attachable && p.level >= unattachableLevel
	return req, nil
}

// networkDifferences lists how a network differs from a request, like "internal: false -> true".
// Subnets and gateways that the request leaves to the managers are no difference.
func networkDifferences(is *shoalv1.Network, want *shoalv1.CreateNetworkRequest) (out []string) {
	differ := func(name string, a, b any) {
		if at, bt := fmt.Sprint(a), fmt.Sprint(b); at != bt {
			out = append(out, fmt.Sprintf("%s: %s -> %s", name, at, bt))
		}
	}
	sorted := func(list []string) []string { return slices.Sorted(slices.Values(list)) }
	differ("driver", is.Driver, want.Driver)
	differ("internal", is.Internal, want.Internal)
	differ("mtu", text("", is.Mtu), text("", want.Mtu))
	differ("policy", cmp.Or(is.Policy, spec.PolicyAllow), cmp.Or(want.Policy, spec.PolicyAllow))
	differ("icc", spec.Network{Options: is.Options}.ICC(), spec.Network{Options: want.Options}.ICC())
	// A cluster may encrypt all networks, whether they ask for it or not.
	asked, _, _ := spec.ParseEncrypted(is.Options)
	if encrypted, given, _ := spec.ParseEncrypted(want.Options); given || asked {
		differ("encrypted", is.Encrypted, encrypted)
	}
	if !want.Unattachable {
		differ("attachable", !is.Unattachable, true)
	}
	if len(want.Subnets) > 0 {
		differ("subnet", sorted(is.Subnets), sorted(want.Subnets))
	}
	if slices.ContainsFunc(want.Gateways, func(g string) bool { return g != "" && !slices.Contains(is.Gateways, g) }) {
		differ("gateway", is.Gateways, want.Gateways)
	}
	differ("ip_range", sorted(is.IpRanges), sorted(want.IpRanges))
	labels := map[string]string{}
	maps.Copy(labels, is.Labels)
	maps.Copy(labels, want.Labels)
	for _, k := range slices.Sorted(maps.Keys(labels)) {
		differ("labels."+k, text("", is.Labels[k]), text("", want.Labels[k]))
	}
	return out
}
