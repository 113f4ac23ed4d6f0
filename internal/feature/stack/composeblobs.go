package stack

import (
	"maps"
	"slices"
	"strings"

	"github.com/compose-spec/compose-go/v2/types"

	"github.com/shoalnet/shoal/internal/feature/docker"
	"github.com/shoalnet/shoal/internal/feature/stack/internal/reader"
)

// dropUnused removes the secrets and configs that no service, route or backup uses. Compose doesn't read their files.
func (p *project) dropUnused() {
	for _, section := range []string{"secrets", "configs"} {
		used := map[any]bool{}
		for _, s := range p.services {
			for _, ref := range items(s[section]) {
				used[reader.Get(ref, "source")] = true
			}
			if section == "secrets" {
				for _, key := range slices.Concat(routeSecrets(s), p.labelSecrets(s)) {
					used[key] = true
				}
			}
		}
		for _, v := range mapping(p.model["volumes"]) {
			if key, ok := reader.Get(v, shoalKey, "backup", "secret").(string); ok && section == "secrets" {
				used[key] = true
			}
		}
		maps.DeleteFunc(mapping(p.model[section]), func(key string, _ any) bool { return !used[key] })
	}
}

// routeSecrets returns the keys of the secrets in a service's routesKey. It skips invalid routes, which setRoutes reports.
func routeSecrets(s map[string]any) (keys []string) {
	for _, item := range routeItems(s[routesKey]) {
		text, _ := routeText(item)
		if r, err := parseRouteItem(item, text); err == nil {
			keys = append(keys, r.Secrets()...)
		}
	}
	return keys
}

// labelSecrets returns the keys of the secrets in a service's label for routes. That label has their names in the
// cluster, which may begin with the name of any stack.
func (p *project) labelSecrets(s map[string]any) (keys []string) {
	var labels types.Labels
	_ = labels.DecodeMapstructure(reader.Get(s, "deploy", "labels")) // it fails if there are none
	routes, _ := docker.LabelRoutes(labels)                          // setRoutes reports an invalid label
	for _, r := range routes {
		for _, name := range r.Secrets() {
			for key, secret := range mapping(p.model["secrets"]) {
				if reader.Get(secret, "name") == name || strings.HasSuffix("_"+name, "_"+key) {
					keys = append(keys, key)
				}
			}
		}
	}
	return keys
}
