package reader

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/compose-spec/compose-go/v2/loader"
	"github.com/compose-spec/compose-go/v2/transform"
	"github.com/compose-spec/compose-go/v2/types"
)

// bind returns a model in the types of Compose, which have fields for the keys of both formats.
func (r *reader) bind(model map[string]any) (*types.Project, error) {
	p := &types.Project{Name: projectName, WorkingDir: r.dir, Environment: types.Mapping{}, Extensions: extensions(model),
		Services: types.Services{}, DisabledServices: types.Services{}}
	maps.Copy(p.Environment, r.vars.file)
	maps.Copy(p.Environment, r.vars.shell)
	for _, section := range sections[1:] {
		all := mapAt(model, section)
		for _, name := range slices.Sorted(maps.Keys(all)) {
			if err := bindTo(p, map[string]any{section: map[string]any{name: all[name]}}); err != nil {
				return nil, fmt.Errorf("%s: %w", r.sources.Place(section, name), err)
			}
		}
	}
	for name, s := range objects(model, "secrets") {
		if text, ok := s[contentKey]; ok {
			secret := p.Secrets[name]
			if secret.Content, ok = text.(string); !ok || secret.File+secret.Environment != "" || bool(secret.External) {
				r.warn("%s: %s is ignored: it takes a text, and only in a secret without another source",
					r.sources.Place("secrets", name, contentKey), contentKey)
				continue
			}
			p.Secrets[name] = secret
		}
	}
	for name, s := range objects(model, "services") {
		if err := r.ctx.Err(); err != nil {
			return nil, err
		}
		service, err := r.bindService(name, s)
		if err != nil {
			return nil, err
		}
		if r.enabled(listOf(s["profiles"])) {
			p.Services[name] = service
			continue
		}
		p.DisabledServices[name] = service
		r.warn("%s: skipped service %s: $COMPOSE_PROFILES has none of its profiles",
			r.sources.Place("services", name, "profiles"), name)
	}
	return p, nil
}

// contentKey has the text of a secret. Compose has such a key only for configs.
const contentKey = "x-content"

// projectName is the name of every project. Objects get their names from the stack.
const projectName = "stack"

// bindService returns a service in the types of Compose. A wrong value is dropped if its key has no effect.
func (r *reader) bindService(name string, s map[string]any) (types.ServiceConfig, error) {
	bind := func(s map[string]any) (out types.ServiceConfig, err error) {
		known, extra := map[string]any{}, map[string]any{}
		for key, v := range s {
			if slices.Contains(dockerKeys, key) {
				known[key] = v
			} else {
				extra[key] = clone(v)
			}
		}
		err = guarded(func() error {
			_, err := transform.Canonical(map[string]any{"services": map[string]any{"_": extra}}, false)
			return err
		})
		maps.Copy(known, extra)
		err = cmp.Or(err, bindTo(&out, known))
		return out, err
	}
	out, err := bind(s)
	if err != nil {
		for _, key := range slices.Sorted(maps.Keys(s)) {
			_, err := bind(map[string]any{key: s[key]})
			if err == nil {
				continue
			}
			place := r.sources.Place("services", name, key)
			if _, noEffect := r.keys.Ignored[key]; !noEffect {
				return out, fmt.Errorf("%s: service %s: %w", place, name, err)
			}
			delete(s, key)
		}
		if out, err = bind(s); err != nil {
			return out, fmt.Errorf("%s: service %s: %w", r.sources.Place("services", name), name, err)
		}
	}
	out.Name, out.Extensions = name, extensions(s)
	if out.Deploy != nil {
		out.Deploy.Extensions = extensions(mapAt(s, "deploy"))
	}
	return out, nil
}

// bindTo sets the fields of a value of Compose's types.
func bindTo(target any, model map[string]any) error {
	err := guarded(func() error { return loader.Transform(model, target) })
	if err != nil {
		return fmt.Errorf("%s", strings.Join(strings.Fields(strings.TrimPrefix(err.Error(), decodeFailed)), " "))
	}
	return nil
}

// extensions returns the keys of a mapping that begin with x-.
func extensions(m map[string]any) types.Extensions {
	var out types.Extensions
	for key, v := range m {
		if strings.HasPrefix(key, "x-") {
			if out == nil {
				out = types.Extensions{}
			}
			out[key] = v
		}
	}
	return out
}

// enabled reports whether a service with some profiles is deployed.
func (r *reader) enabled(profiles []any) bool {
	return len(profiles) == 0 ||
		slices.ContainsFunc(r.profiles(), func(p string) bool { return p == "*" || slices.Contains(profiles, any(p)) })
}

const profilesVariable = "COMPOSE_PROFILES"

// profiles returns the profiles that the user has chosen.
func (r *reader) profiles() []string {
	text, _ := r.vars.lookup(profilesVariable)
	return strings.FieldsFunc(text, func(c rune) bool { return c == ',' || c == ' ' })
}
