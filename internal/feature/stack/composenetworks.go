package stack

import (
	"cmp"
	"errors"
	"maps"
	"slices"
	"strings"

	"github.com/compose-spec/compose-go/v2/types"
	"github.com/moby/moby/api/types/swarm"

	"github.com/shoalnet/shoal/internal/feature/docker"
	"github.com/shoalnet/shoal/internal/feature/stack/internal/reader"
	"github.com/shoalnet/shoal/spec"
)

// bridges turns the bridge networks of a project into overlay networks. A bridge would tie its services to one node.
func (p *project) bridges() {
	for _, v := range mapping(p.model["networks"]) {
		if n := mapping(v); n["driver"] == spec.DriverBridge && n["external"] != true {
			n["driver"] = spec.DriverOverlay
		}
	}
}

// portAddresses replaces docker.BindingOption by the address of each port that has none.
func (p *project) portAddresses() {
	networks := mapping(p.model["networks"])
	for _, key := range slices.Sorted(maps.Keys(networks)) {
		options := mapping(reader.Get(networks[key], "driver_opts"))
		addr := options[docker.BindingOption]
		if addr == nil {
			continue
		}
		delete(options, docker.BindingOption)
		for name, s := range p.services {
			if !slices.Contains(p.namedNetworks(name), key) {
				continue
			}
			for _, port := range items(s["ports"]) {
				mapping(port)["host_ip"] = cmp.Or(reader.Get(port, "host_ip"), addr)
			}
		}
	}
}

// networkMode replaces network_mode by an external network.
func (p *project) networkMode(name string, s map[string]any) error {
	mode, _ := s["network_mode"].(string)
	delete(s, "network_mode")
	kind, other, shared := strings.Cut(mode, ":")
	switch {
	case mode == "":
		return nil
	case shared && (kind == "service" || kind == "container"):
		return errors.New(p.about(name, "network_mode", "a service can't share the network of %s: remove network_mode, "+
			"and reach %[1]s by its name instead of localhost. To send all traffic through %[1]s, as for a VPN, run both in one image", other))
	case len(mapping(s["networks"])) > 0:
		return errors.New(p.about(name, "network_mode", "network_mode and networks exclude each other: remove one of them"))
	case mode == "default":
		mode = spec.DriverBridge
	}
	key, networks := mode, below(p.model, "networks")
	for { // the project can have a network of its own with that key
		if _, taken := networks[key]; !taken || externalName(key, networks[key]) == mode {
			break
		}
		key += "_"
	}
	if networks[key] == nil {
		networks[key] = map[string]any{"name": mode, "external": true}
	}
	s["networks"] = map[string]any{key: nil}
	return nil
}

// names turns container_name and links into aliases, and gives links their effect on the order of services.
// A link stays if its alias also means another service.
func (p *project) names(name string, s map[string]any) error {
	if alias, _ := s["container_name"].(string); alias != "" {
		p.addAlias(name, alias)
	}
	var private []any
	for _, item := range items(s["links"]) {
		text, _ := item.(string)
		other, alias, _ := strings.Cut(text, ":")
		if p.services[other] == nil && !p.compose { // 'docker stack' accepts it
			p.warnings = append(p.warnings, p.about(name, "links", "the link to %s is ignored: the stack has no such service", other))
			continue
		}
		if p.services[other] == nil {
			return errors.New(p.about(name, "links", "it links to %s, which the project doesn't deploy: remove the link", other))
		}
		clash := p.clashes[link{name, other, alias}]
		if alias != "" && !clash.taken {
			p.addAlias(other, alias)
		}
		if clash.private {
			private = append(private, item)
		}
		addDependency(s, other)
	}
	for _, key := range []string{"container_name", "links", "expose"} { // all ports are open within a network
		delete(s, key)
	}
	if len(private) > 0 {
		s["links"] = private
	}
	return nil
}

// serviceName returns the name that a service has in the cluster. That can't have a dot, so a service of a Compose
// project gets a hyphen instead. Its name in the file stays an alias.
func (f *File) serviceName(stack, name string) string {
	plain := strings.ReplaceAll(name, ".", "-")
	for other := range f.Project.Services {
		if !f.compose || plain == name || other != name && strings.ReplaceAll(other, ".", "-") == plain {
			return scoped(stack, name, "", false)
		}
	}
	return scoped(stack, plain, "", false)
}

// addDependency makes a service start after another one, unless it depends on that already.
func addDependency(s map[string]any, other string) {
	on := mapping(s["depends_on"])
	switch {
	case on == nil && !slices.Contains(items(s["depends_on"]), any(other)):
		s["depends_on"] = append(items(s["depends_on"]), other)
	case on != nil && on[other] == nil:
		on[other] = map[string]any{"condition": ConditionStarted}
	}
}

// addAlias gives a service a further name on all its networks that have names.
func (p *project) addAlias(name, alias string) {
	if alias == name {
		return
	}
	networks := below(p.services[name], "networks")
	if len(networks) == 0 {
		networks[defaultNetwork] = nil
	}
	for _, key := range p.namedNetworks(name) {
		if n := below(networks, key); !slices.Contains(items(n["aliases"]), any(alias)) {
			n["aliases"] = append(items(n["aliases"]), alias)
		}
	}
}

// externalName returns the name of a network of the model that is external, or else "".
func externalName(key string, network any) string {
	if reader.Get(network, "external") != true {
		return ""
	}
	name, _ := reader.Get(network, "name").(string)
	return cmp.Or(name, key)
}

// byPriority sorts the networks of a service, which are by name, so that the one with the highest priority comes first. That
// one has the default route.
func (f *File) byPriority(stack string, s types.ServiceConfig, list []swarm.NetworkAttachmentConfig) {
	of := map[string]types.ServiceNetworkConfig{}
	for key, n := range s.Networks {
		if defined := f.Project.Networks[key]; n != nil {
			of[scoped(stack, key, defined.Name, bool(defined.External))] = *n
		}
	}
	slices.SortStableFunc(list, func(a, b swarm.NetworkAttachmentConfig) int {
		x, y := of[a.Target], of[b.Target]
		return cmp.Or(cmp.Compare(y.GatewayPriority, x.GatewayPriority), cmp.Compare(y.Priority, x.Priority))
	})
}
