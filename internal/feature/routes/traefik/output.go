package traefik

import (
	"maps"
	"slices"
	"strings"

	"go.yaml.in/yaml/v3"

	"github.com/shoalnet/shoal/internal/feature/routes/htpasswd"
	"github.com/shoalnet/shoal/internal/model/routeopt"
	"github.com/shoalnet/shoal/internal/model/routing"
	"github.com/shoalnet/shoal/spec"
)

// CheckLogins notes the secrets that the managers would refuse. One with a variable is checked when it is deployed.
func (r *Result) CheckLogins() {
	for _, name := range slices.Sorted(maps.Keys(r.Logins)) {
		if _, err := htpasswd.Parse([]byte(r.Logins[name])); err != nil && !words.MatchString(r.Logins[name]) {
			r.Notes = append(r.Notes, Remark{Label: "secret " + name, Text: err.Error()})
		}
	}
}

// StackFile returns the routes as a stack file that adds them to the one with the labels.
func (r Result) StackFile(vars *Variables) ([]byte, error) {
	text := func(s string) string { return vars.Restore(strings.ReplaceAll(s, "$", "$$")) }
	services, secrets := map[string]any{}, map[string]any{}
	for name, routes := range r.Routes {
		var items []any
		for _, route := range routes {
			items = append(items, item(route, text))
		}
		services[name] = map[string]any{"x-routes": items}
	}
	for name, content := range r.Logins {
		secrets[secretName(name)] = map[string]string{"x-content": text(content)}
	}
	for name, content := range r.CAs {
		secrets[secretName(name)] = map[string]string{"x-content": text(content)}
	}
	for name, path := range r.Files {
		secrets[secretName(name)] = map[string]string{"file": text(path)}
	}
	var out strings.Builder
	e := yaml.NewEncoder(&out)
	e.SetIndent(2)
	err := e.Encode(struct {
		Services map[string]any
		Secrets  map[string]any `yaml:",omitempty"`
	}{services, secrets})
	return []byte(out.String()), err
}

// secretName drops variables, because the keys of a stack file have none.
func secretName(name string) string { return words.ReplaceAllString(name, "var$1") }

// item returns a route as a text, or as a map if it has options.
func item(r spec.Route, text func(string) string) any {
	options, _ := routeopt.Split(r.Options) // Convert has checked them
	if r.Options == "" {
		options = nil
	}
	if r.Port == 0 && !routing.Options(r).Redirects() {
		options = slices.Insert(options, 0, routeopt.Item{Key: "port", Value: "image"})
	}
	if options == nil {
		return text(r.String())
	}
	r.Options = ""
	out := &yaml.Node{Kind: yaml.MappingNode}
	scalar := func(s string) *yaml.Node { return &yaml.Node{Kind: yaml.ScalarNode, Tag: "!!str", Value: text(s)} }
	out.Content = append(out.Content, scalar("route"), scalar(r.String()))
	for i, o := range options {
		last := out.Content[len(out.Content)-1]
		switch {
		case o.Key == "basic-auth":
			out.Content = append(out.Content, scalar(o.Key), scalar(secretName(o.Value)))
		case o.Value == "":
			out.Content = append(out.Content, scalar(o.Key), &yaml.Node{Kind: yaml.ScalarNode, Value: "true"})
		case i == 0 || options[i-1].Key != o.Key:
			out.Content = append(out.Content, scalar(o.Key), scalar(o.Value))
		case last.Kind == yaml.ScalarNode:
			*last = yaml.Node{Kind: yaml.SequenceNode, Content: []*yaml.Node{new(*last), scalar(o.Value)}}
		default:
			last.Content = append(last.Content, scalar(o.Value))
		}
	}
	return out
}
