package traefik

import (
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/compose-spec/compose-go/v2/template"
	"go.yaml.in/yaml/v3"

	"github.com/shoalnet/shoal/internal/feature/routes/htpasswd"
	"github.com/shoalnet/shoal/internal/feature/routes/routeopt"
	"github.com/shoalnet/shoal/spec"
)

// Variables fills in the variables of stack files. One that is unset and has no default gets a word that passes as a
// part of a host or a path. Restore turns that back, so the routes have the same variable.
type Variables struct {
	Values map[string]string
	unset  []string
}

var variable = regexp.MustCompile(`\$\$|\$\{(\w+)(?::?\?[^}]*)?\}|\$([A-Za-z_]\w*)`)

func word(i int) string { return fmt.Sprintf("zq%dqz", i) }

var words = regexp.MustCompile(`(?i)zq(\d+)qz`)

func (v *Variables) fill(text string) string {
	text = variable.ReplaceAllStringFunc(text, func(use string) string {
		m := variable.FindStringSubmatch(use)
		name := m[1] + m[2]
		if _, set := v.Values[name]; set || name == "" {
			return use
		}
		if !slices.Contains(v.unset, name) {
			v.unset = append(v.unset, name)
		}
		return word(slices.Index(v.unset, name))
	})
	filled, err := template.Substitute(text, func(name string) (string, bool) { value, ok := v.Values[name]; return value, ok })
	if err != nil {
		return text
	}
	return filled
}

// Restore returns a text with the variables that were unset.
func (v *Variables) Restore(text string) string {
	return words.ReplaceAllStringFunc(text, func(w string) string {
		if i, _ := strconv.Atoi(words.FindStringSubmatch(w)[1]); i < len(v.unset) {
			return "${" + v.unset[i] + "}"
		}
		return w
	})
}

// ReadStack reads a stack file whose variables aren't filled in yet. Traefik reads a service's own labels in a swarm,
// and its containers' otherwise.
func ReadStack(text []byte, vars *Variables) (in Input, _ error) {
	var file struct {
		Services map[string]struct {
			Labels        any
			Expose, Ports []any
			Deploy        struct{ Labels any }
		}
		Secrets map[string]any
	}
	if err := yaml.Unmarshal(text, &file); err != nil {
		return in, err
	}
	for _, name := range slices.Sorted(maps.Keys(file.Services)) {
		s := file.Services[name]
		out := Service{Name: name, Labels: labelsOf(s.Deploy.Labels, vars)}
		if !slices.ContainsFunc(slices.Collect(maps.Keys(out.Labels)), func(l string) bool { return strings.HasPrefix(l, "traefik.") }) {
			out.Labels = labelsOf(s.Labels, vars)
		}
		for _, p := range slices.Concat(s.Expose, s.Ports) {
			if long, ok := p.(map[string]any); ok {
				p = long["target"]
			}
			text := strings.TrimSuffix(vars.fill(fmt.Sprint(p)), "/tcp")
			if port, err := strconv.ParseUint(text[strings.LastIndexByte(text, ':')+1:], 10, 16); err == nil {
				out.Ports = append(out.Ports, uint16(port))
			}
		}
		in.Services = append(in.Services, out)
	}
	in.Secrets = slices.Sorted(maps.Keys(file.Secrets))
	return in, nil
}

func labelsOf(listOrMap any, vars *Variables) map[string]string {
	labels := map[string]string{}
	switch all := listOrMap.(type) {
	case []any:
		for _, item := range all {
			key, value, _ := strings.Cut(vars.fill(fmt.Sprint(item)), "=")
			labels[strings.TrimSpace(key)] = value
		}
	case map[string]any:
		for _, key := range slices.Sorted(maps.Keys(all)) {
			if labels[vars.fill(key)] = ""; all[key] != nil {
				labels[vars.fill(key)] = vars.fill(fmt.Sprint(all[key]))
			}
		}
	}
	return labels
}

// ReadShared adds the definitions of another stack file, or of a YAML file of Traefik's provider file, to labels.
func ReadShared(text []byte, vars *Variables, labels map[string]string) error {
	var file map[string]any
	if err := yaml.Unmarshal(text, &file); err != nil {
		return err
	}
	if file["services"] == nil && file["http"] == nil && file["tls"] == nil {
		return fmt.Errorf("it has none of the keys services, http and tls: give a stack file, or a YAML file of Traefik's " +
			"dynamic configuration")
	}
	flatten("traefik.http", file["http"], labels)
	flatten("traefik.tls", file["tls"], labels)
	in, err := ReadStack(text, vars)
	for _, s := range in.Services {
		for label, value := range s.Labels {
			if !strings.EqualFold(label, "traefik.enable") {
				labels[label] = value
			}
		}
	}
	return err
}

func flatten(label string, value any, labels map[string]string) {
	switch v := value.(type) {
	case nil:
	case map[string]any:
		if len(v) == 0 {
			labels[label] = "true"
		}
		for key, inner := range v {
			flatten(label+"."+key, inner, labels)
		}
	case []any:
		texts := make([]string, len(v))
		for i, item := range v {
			texts[i] = fmt.Sprint(item)
		}
		labels[label] = strings.Join(texts, ",")
	default:
		labels[label] = fmt.Sprint(v)
	}
}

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
