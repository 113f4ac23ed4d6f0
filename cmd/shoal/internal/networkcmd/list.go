package networkcmd

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/cmd/shoal/internal/cli"
	"github.com/shoalnet/shoal/cmd/shoal/internal/output"
	"github.com/shoalnet/shoal/cmd/shoal/internal/view"
	"github.com/shoalnet/shoal/internal/feature/docker"
	"github.com/shoalnet/shoal/spec"
)

func netLs(c *cli.Env) *cobra.Command {
	type network = *shoalv1.Network
	l := &output.Listing[network]{
		ID:     func(n network) string { return n.Id },
		JSON:   func(n network) (any, error) { return view.ToNetworkJSON(n) },
		Labels: func(n network) map[string]string { return n.Labels },
		Columns: []output.Column[network]{
			{Head: "ID", Text: func(n network) string { return n.Id }},
			{Head: "NAME", Text: func(n network) string { return n.Name }},
			{Head: "DRIVER", Text: func(n network) string { return n.Driver }},
			{Head: "SUBNET", Text: func(n network) string { return cmp.Or(strings.Join(n.Subnets, ","), "-") }},
			{Head: "GATEWAY", Wide: true, Text: func(n network) string { return cmp.Or(strings.Join(n.Gateways, ","), "-") }},
			{Head: "VNI", Wide: true, Text: func(n network) string { return fmt.Sprint(n.Vni) }},
			{Head: "MTU", Wide: true, Text: func(n network) string {
				if n.Mtu == 0 {
					return "auto"
				}
				return fmt.Sprint(n.Mtu)
			}},
			{Head: "POLICY", Wide: true, Text: func(n network) string { return cmp.Or(n.Policy, spec.PolicyAllow) }},
			{Head: "ENCRYPTED", Wide: true, Text: func(n network) string {
				if changes := n.GetEncrypting() != "" || n.GetDecrypting() != ""; changes && !n.GetEncrypted() {
					return "pending"
				}
				return fmt.Sprint(n.Encrypted)
			}},
			{Head: "INTERNAL", Wide: true, Text: func(n network) string { return fmt.Sprint(n.Internal) }},
			{Head: "LABELS", Wide: true, Text: func(n network) string { return output.Labels(n.Labels) }},
		},
		Filters: map[string]func(network, string) bool{
			"id":     func(n network, v string) bool { return strings.HasPrefix(n.Id, v) },
			"name":   func(n network, v string) bool { return output.NameMatches(n.Name, v) },
			"driver": func(n network, v string) bool { return n.Driver == v },
			"scope":  func(n network, v string) bool { return scope(n) == v },
			"type": func(n network, v string) bool {
				return v == map[bool]string{true: "builtin", false: "custom"}[builtIn(n)]
			},
		},
		Values: map[string][]string{"driver": append(slices.Clone(drivers), spec.DriverHost, spec.DriverNull), "scope": {"swarm", "local"}, "type": {"builtin", "custom"}},
		Fields: map[string]func(network) string{"Scope": scope, "CreatedAt": func(n network) string { return output.CreatedAt(n.CreatedMs) },
			"IPv6": func(n network) string {
				return fmt.Sprint(slices.ContainsFunc(n.Subnets, func(s string) bool { return strings.Contains(s, ":") }))
			}},
	}
	cmd := &cobra.Command{Use: "ls", Short: "List networks", Aliases: []string{"list"}, Args: cli.Exactly(0),
		Example: "  shoal net ls --filter driver=overlay --filter label=tier=data\n  shoal net ls --format '{{.Name}}: {{.Subnet}}'",
		RunE: func(cmd *cobra.Command, _ []string) error {
			nets, _, err := c.Networks(cmd.Context())
			if err != nil {
				return err
			}
			slices.SortFunc(nets, func(a, b network) int { return strings.Compare(a.Name, b.Name) })
			return l.Print(c, cmd, nets)
		}}
	l.AddFlags(c, cmd)
	return cmd
}

// scope is Docker's word for whether a network is on every node.
func scope(n *shoalv1.Network) string { return docker.Scope(n.Driver) }

// builtIn tells whether a network is one that every cluster has, or a node's own bridge.
func builtIn(n *shoalv1.Network) bool {
	everywhere := n.Name == spec.DefaultNetwork || n.Name == spec.HostNetwork || n.Name == spec.NoneNetwork
	return everywhere || spec.IsNodeBridge(n.GetName(), n.GetNode())
}
