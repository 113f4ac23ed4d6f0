package stack

import (
	"maps"
	"slices"
	"strings"

	"github.com/compose-spec/compose-go/v2/types"

	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/internal/feature/stack/internal/reader"
	"github.com/shoalnet/shoal/spec"
)

// In Compose, only the linking service knows a link's alias. In a stack, it becomes a network alias of the target, so
// that a changed link restarts nothing. This file handles the links whose alias would then mean several services.

// link is an item of a service's links.
type link struct{ from, target, alias string }

// linkClash says how a link avoids the other services with its alias.
type linkClash struct {
	private bool // the linking service keeps the link, which goes before all other names
	taken   bool // the alias is the name of a service beside the target, so the target must not get it
}

// linkClashes returns the clashes of all links. It must run before links and container names become aliases.
func (p *project) linkClashes() map[link]linkClash {
	var links []link
	owners, byAlias := map[string][]string{}, map[string][]link{} // by names in lower case
	for name, s := range p.services {
		for _, own := range ownNames(name, s) {
			owners[strings.ToLower(own)] = append(owners[strings.ToLower(own)], name)
		}
		for _, item := range items(s["links"]) {
			text, _ := item.(string)
			if target, alias, _ := strings.Cut(text, ":"); alias != "" && alias != target && p.services[target] != nil {
				l := link{name, target, alias}
				links, byAlias[strings.ToLower(alias)] = append(links, l), append(byAlias[strings.ToLower(alias)], l)
			}
		}
	}
	out := map[link]linkClash{}
	for _, l := range links {
		var c linkClash
		for _, other := range owners[strings.ToLower(l.alias)] {
			c.taken = c.taken || other != l.target && p.shareNetwork(other, l.target)
			c.private = c.private || c.taken || other != l.target && p.shareNetwork(other, l.from)
		}
		for _, other := range byAlias[strings.ToLower(l.alias)] {
			if other.target != l.target && other.from == l.from { // the service wants both targets, which only aliases give
				c = linkClash{}
				break
			}
			c.private = c.private || other.target != l.target && p.shareNetwork(other.target, l.from)
		}
		c.private = c.private && p.shareNetwork(l.from, l.target)
		out[l] = c
	}
	return out
}

// ownNames returns the names that a service has without any link.
func ownNames(name string, s map[string]any) []string {
	given := []any{name, s["container_name"]}
	for _, n := range mapping(s["networks"]) {
		given = append(given, items(mapping(n)["aliases"])...)
	}
	var out []string
	for _, v := range given {
		if text, _ := v.(string); text != "" {
			out = append(out, text)
		}
	}
	return out
}

// namedNetworks returns the keys of a service's networks on which names resolve.
func (p *project) namedNetworks(name string) []string {
	keys := slices.Sorted(maps.Keys(mapping(p.services[name]["networks"])))
	if len(keys) == 0 {
		keys = []string{defaultNetwork}
	}
	return slices.DeleteFunc(keys, func(key string) bool {
		external := externalName(key, reader.Get(p.model, "networks", key))
		return external != "" && !known(external)
	})
}

// shareNetwork reports whether two services can resolve each other.
func (p *project) shareNetwork(a, b string) bool {
	ofB := p.namedNetworks(b)
	return slices.ContainsFunc(p.namedNetworks(a), func(key string) bool { return slices.Contains(ofB, key) })
}

// labelLinks is the label of a service that lists the links of its key external_links. It tells them from those that
// somebody has added by hand.
const labelLinks = "com.docker.stack.external-links"

// externalLinks returns the external links of a service that give their target another name.
func externalLinks(s types.ServiceConfig) (links []string) {
	for _, l := range s.ExternalLinks {
		if target, alias := spec.ParseLink(l); alias != target {
			links = append(links, target+":"+alias)
		}
	}
	return links
}

// dropExternalLinks removes the links from a spec that the last deploy of a service took from external_links. is may be nil.
func dropExternalLinks(is *shoalv1.Service, out *spec.ServiceSpec) {
	had := strings.Fields(is.GetSpec().GetLabels()[labelLinks])
	out.Task.Links = slices.DeleteFunc(slices.Clone(out.Task.Links), func(l string) bool { return slices.Contains(had, l) })
}

// setLinks gives a spec the links of its service. Further links to targets outside the stack stay as they are.
func setLinks(in ownSource, out *spec.ServiceSpec) {
	links := externalLinks(in.ServiceConfig)
	for _, l := range out.Task.Links {
		if !strings.HasPrefix(l, in.stack+"_") && !slices.Contains(links, l) {
			links = append(links, l)
		}
	}
	for _, l := range in.Links {
		target, alias := spec.ParseLink(l)
		links = append(links, in.file.serviceName(in.stack, target)+":"+alias)
	}
	out.Task.Links = links
}
