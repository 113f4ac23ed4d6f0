package stack

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"

	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/internal/base/conceal"
	"github.com/shoalnet/shoal/internal/base/levels"
	"github.com/shoalnet/shoal/internal/diagnosis/advice"
	"github.com/shoalnet/shoal/internal/feature/docker"
	"github.com/shoalnet/shoal/spec"
)

// network plans for a network of the files. One that exists must be as the files say, apart from encryption, which can
// be turned on, and attachable.
func (p *Plan) network(n networkRequest, is *shoalv1.Network) (Change, error) {
	ch, err := p.existing("network", n.Name, is != nil, is.GetLabels())
	if is != nil && p.settings.Import {
		return ch, err
	}
	want, wrong := p.networkRequest(n)
	switch {
	case wrong != nil && p.settings.Import:
		return ch, fmt.Errorf("%w: create the network with %s, and import again", wrong, advice.CreateNetwork.For(n.Name))
	case wrong != nil:
		return ch, fmt.Errorf("network %s: %w", n.Name, wrong)
	case err != nil:
		return ch, err
	case is == nil:
		return ch, nil
	}
	want.Unattachable = !n.Attachable // a file that doesn't ask for it also accepts an imported network
	if err = spec.ValidateOptions(want.Options); spec.OnLAN(want.Driver) {
		err = spec.ValidateLANOptions(want.Driver, want.Options)
	}
	if err != nil {
		return ch, fmt.Errorf("network %s: %w", n.Name, err)
	}
	if encrypts(is, want) || p.asksForEncryption(is, want) {
		ch.Action, ch.Fields = Update, []string{encryptedField}
	}
	if p.changesAttachable(n, is) {
		ch.Action, ch.Fields = Update, append(ch.Fields, attachableField(n.Attachable))
		want.Unattachable = is.GetUnattachable() // no difference is left
	}
	return ch, p.keepNetwork(n, is, want)
}

// encrypts reports whether a request turns encryption on for a network, or has to wait for that.
func encrypts(is *shoalv1.Network, want *shoalv1.CreateNetworkRequest) bool {
	encrypted, _, _ := spec.ParseEncrypted(want.Options)
	unfinished := !is.GetEncrypted() || is.GetEncrypting() != "" || is.GetDecrypting() != ""
	return encrypted && is.Driver == spec.DriverOverlay && unfinished
}

// asksForEncryption reports whether a request adds the option to a network that the cluster encrypts. The network then
// stays encrypted without the cluster's setting.
func (p *Plan) asksForEncryption(is *shoalv1.Network, want *shoalv1.CreateNetworkRequest) bool {
	asked, _, _ := spec.ParseEncrypted(is.GetOptions())
	asks, _, _ := spec.ParseEncrypted(want.GetOptions())
	return p.level >= levels.V1_2 && asks && !asked
}

// keepNetwork fails if an existing network works differently than the files say. It warns of what has no such effect.
func (p *Plan) keepNetwork(n networkRequest, is *shoalv1.Network, want *shoalv1.CreateNetworkRequest) error {
	at := p.networkPlace(n.Name)
	differences, harmless := networkDifferences(is, want), labelDifferences(is.Labels, want.Labels)
	if dual := len(is.Subnets) > 1 && slices.ContainsFunc(is.Subnets, isIPv6); dual && !want.Ipv6 && len(want.Subnets) == 0 {
		if n.EnableIPv6 != nil {
			differences = append(differences, "enable_ipv6: true -> false")
		} else {
			harmless = append(harmless, "enable_ipv6: true -> -")
		}
	}
	if was, now := (spec.Network{Options: is.GetOptions()}), (spec.Network{Options: want.GetOptions()}); was.MulticastRate() != now.MulticastRate() {
		differences = append(differences, fmt.Sprintf("multicast: %s -> %s", multicastText(was), multicastText(now)))
	}
	if len(differences) == 0 {
		if len(harmless) > 0 {
			p.Warnings = append(p.Warnings, fmt.Sprintf("%snetwork %s stays as it is (%s), because a network can't be "+
				"changed: give it another name with 'name:' to get a new one", at, n.Name, strings.Join(harmless, "; ")))
		}
		return nil
	}
	if slices.Equal(differences, []string{"encrypted: true -> false"}) {
		return fmt.Errorf("%snetwork %s differs from the file (%s), and a deploy never turns encryption off: change the file back; "+
			"or have an admin run %s", at, n.Name, differences[0], advice.DecryptNetwork.For(n.Name))
	}
	return fmt.Errorf("%[4]snetwork %[1]s differs from the file (%[2]s), and a network can't be changed: change the file back; or give the new "+
		"one another name with 'name:', such as %[1]s_2, and the services move to it; or remove the stack with "+
		"%[3]s, and deploy again", n.Name, strings.Join(differences, "; "), advice.RemoveStack.For(p.objects.Stack), at)
}

// networkPlace returns "FILE:LINE: " of a network's definition, or "".
func (p *Plan) networkPlace(name string) string {
	f := p.objects.file
	if f == nil {
		return ""
	}
	for _, key := range f.usedNetworks() {
		if scoped(p.objects.Stack, key, f.Project.Networks[key].Name, false) == name {
			return f.sources.Place("networks", key) + ": "
		}
	}
	return ""
}

func multicastText(n spec.Network) string {
	if rate := n.MulticastRate(); rate > 0 {
		return fmt.Sprintf("%d packets a second", rate)
	}
	return "off"
}

func isIPv6(subnet string) bool { return strings.Contains(subnet, ":") }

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
	req.Unattachable = p.settings.Import && !n.Attachable
	req.Asked = docker.Asked(n)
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
	differ("parent", text("", is.Options[spec.OptParent]), text("", want.Options[spec.OptParent]))
	differ("mode", spec.Network{Options: is.Options}.LANMode(), spec.Network{Options: want.Options}.LANMode())
	differ("internal", is.Internal, want.Internal)
	differ("mtu", text("", is.Mtu), text("", want.Mtu))
	differ("policy", cmp.Or(is.Policy, spec.PolicyAllow), cmp.Or(want.Policy, spec.PolicyAllow))
	differ("icc", spec.Network{Options: is.Options}.ICC(), spec.Network{Options: want.Options}.ICC())
	// A cluster may encrypt all networks, whether they ask for it or not.
	asked, _, _ := spec.ParseEncrypted(is.Options)
	if encrypted, _, _ := spec.ParseEncrypted(want.Options); (encrypted || asked) && !encrypts(is, want) {
		differ("encrypted", is.Encrypted, encrypted)
	}
	if !want.Unattachable {
		differ("attachable", !is.Unattachable, true)
	}
	subnets := sorted(is.Subnets)
	slaac := spec.Network{Options: is.Options}.SLAAC()
	if _, given := want.Options[spec.OptSLAAC]; given || !want.Ipv6 {
		differ("slaac", slaac, spec.Network{Options: want.Options}.SLAAC())
	}
	if want.Ipv6 { // the managers choose that subnet, or a LAN's router does
		differ("enable_ipv6", slaac || slices.ContainsFunc(subnets, isIPv6), true)
		subnets = slices.DeleteFunc(subnets, isIPv6)
	}
	if len(want.Subnets) > 0 {
		differ("subnet", subnets, sorted(want.Subnets))
	}
	if slices.ContainsFunc(want.Gateways, func(g string) bool { return g != "" && !slices.Contains(is.Gateways, g) }) {
		differ("gateway", is.Gateways, want.Gateways)
	}
	differ("ip_range", sorted(is.IpRanges), sorted(want.IpRanges))
	reserved := slices.Collect(maps.Values(is.GetReserved()))
	for _, name := range slices.Sorted(maps.Keys(want.GetReserved())) {
		if addr := want.GetReserved()[name]; !slices.Contains(reserved, addr) && !slices.Contains(is.GetGateways(), addr) {
			differ("aux_addresses."+name, "-", addr)
		}
	}
	return out
}

// labelDifferences lists how a network's labels differ from those of a file. They have no effect on its traffic.
func labelDifferences(is, want map[string]string) (out []string) {
	all := map[string]string{}
	maps.Copy(all, is)
	maps.Copy(all, want)
	for _, k := range slices.Sorted(maps.Keys(all)) {
		if is[k] != want[k] {
			out = append(out, "labels."+k+" "+conceal.Verb(is[k] != "", want[k] != ""))
		}
	}
	return out
}
