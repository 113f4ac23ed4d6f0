package stack

import (
	"fmt"
	"maps"
	"net/netip"
	"slices"
	"strings"

	"github.com/moby/moby/api/types/network"

	"github.com/shoalnet/shoal/internal/base/shellcmd"
	"github.com/shoalnet/shoal/spec"
)

// labelled is what gives a node its labels. Others that it has stay.
func (c cluster) labelled(n Node) (Change, error) {
	ch := Change{Action: Keep, Kind: "node", Name: n.Name}
	is := c.nodes[n.Name]
	if is == nil {
		return ch, fmt.Errorf("no node has this name yet: join the node, then import again")
	}
	for _, k := range slices.Sorted(maps.Keys(n.Labels)) {
		if was, ok := is.Labels[k]; !ok || was != n.Labels[k] {
			ch.Action = Update
			ch.Fields = append(ch.Fields, fmt.Sprintf("labels.%s: %s -> %s", k, text("", was), text("", n.Labels[k])))
		}
	}
	return ch, nil
}

// fit drops the subnets of networks that would overlap with others here. Such networks come
// last, so that what they are given is free.
func (p *Plan) fit(now cluster) {
	var taken []netip.Prefix
	for _, n := range now.networks {
		for _, s := range n.Subnets {
			if s, err := netip.ParsePrefix(s); err == nil {
				taken = append(taken, s)
			}
		}
	}
	var fixed, free []networkRequest
	for _, n := range p.objects.Networks {
		i := -1
		if spec.OnLAN(n.Driver) {
			n = p.fitConfig(n, now)
		} else if n.IPAM != nil && now.networks[n.Name] == nil {
			i = slices.IndexFunc(n.IPAM.Config, func(c network.IPAMConfig) bool { return slices.ContainsFunc(taken, c.Subnet.Overlaps) })
		}
		if i < 0 {
			fixed = append(fixed, n)
			continue
		}
		p.Warnings = append(p.Warnings, fmt.Sprintf("network %s gets another subnet: a network here has %s", n.Name, n.IPAM.Config[i].Subnet))
		n.IPAM = nil
		free = append(free, n)
	}
	p.objects.Networks = append(fixed, free...)
}

// createLine is the command that creates a secret whose data are not known.
func createLine(b Blob) string {
	line := "shoal secret create"
	for _, k := range slices.Sorted(maps.Keys(b.Labels)) {
		line += " -l " + shellcmd.Quote(k+"="+b.Labels[k])
	}
	if b.Template != "" {
		line += " --template-driver " + shellcmd.Quote(b.Template)
	}
	return line + " " + shellcmd.Command("%s FILE", b.Name)
}

// lacks tells what a service needs that neither exists nor will be made.
func (p *Plan) lacks(v Service, now cluster) error {
	comes := func(kind, name string) bool {
		return slices.ContainsFunc(p.Changes, func(ch Change) bool { return ch.Kind == kind && ch.Name == name && ch.Action != Skip })
	}
	var missing []string
	for _, n := range v.Spec.TaskTemplate.Networks {
		if known(n.Target) && now.networks[n.Target] == nil && !comes("network", n.Target) {
			missing = append(missing, "network "+n.Target)
		}
	}
	if c := v.Spec.TaskTemplate.ContainerSpec; c != nil {
		for _, r := range c.Secrets {
			if now.secrets[r.SecretName] == nil && !comes(string(spec.KindSecret), r.SecretName) {
				missing = append(missing, "secret "+r.SecretName)
			}
		}
		for _, r := range c.Configs {
			if now.configs[r.ConfigName] == nil && !comes(string(spec.KindConfig), r.ConfigName) {
				missing = append(missing, "config "+r.ConfigName)
			}
		}
	}
	if len(missing) == 0 {
		return nil
	}
	return fmt.Errorf("it needs %s: create that, and import again", strings.Join(missing, " and "))
}
