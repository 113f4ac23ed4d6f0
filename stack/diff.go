package stack

import (
	"encoding/json"
	"fmt"
	"maps"
	"reflect"
	"slices"
	"strings"
	"time"

	"github.com/shoalnet/shoal/spec"
)

// differences are the fields in which two specs differ, like "task.image: web:1 -> web:2".
func (c cluster) differences(a, b spec.ServiceSpec) []string {
	var out []string
	a, b = a.Clone(), b.Clone()
	for kind, refs := range map[spec.BlobKind][]spec.BlobRef{spec.KindSecret: a.Task.Secrets, spec.KindConfig: a.Task.Configs} {
		wanted := map[spec.BlobKind][]spec.BlobRef{spec.KindSecret: b.Task.Secrets, spec.KindConfig: b.Task.Configs}[kind]
		for i, r := range refs {
			j := slices.IndexFunc(wanted, func(w spec.BlobRef) bool { return w.Name == r.Name })
			if j >= 0 && wanted[j].ID != r.ID && wanted[j].ID != "" {
				out, refs[i].ID = append(out, fmt.Sprintf("%s %s: new version", kind, r.Name)), wanted[j].ID
			}
		}
	}
	slices.Sort(out)
	out = slices.Compact(out)
	compare("", c.fields(a), c.fields(b), &out)
	if a.Task.RegistryAuth != b.Task.RegistryAuth {
		out = append(out, "login of the registry")
	}
	return out
}

// fields are a spec for people: with the names of what is there in place of its IDs. IDs of
// what is gone stay, as the service has to be changed then.
func (c cluster) fields(s spec.ServiceSpec) map[string]any {
	s.Docker, s.Task.RegistryAuth = "", "" // the one says the same as the others; the other is shown to nobody
	s.Networks = slices.Clone(s.Networks)
	for i, n := range s.Networks {
		for _, is := range c.networks {
			if n.Network == is.Id {
				s.Networks[i].Network = is.Name
			}
		}
	}
	named := func(refs []spec.BlobRef, kind spec.BlobKind) []spec.BlobRef {
		refs = slices.Clone(refs)
		for i, r := range refs {
			if r.ID != "" && r.ID == c.blobs(kind)[r.Name].GetId() {
				refs[i].ID = ""
			}
		}
		return refs
	}
	s.Task.Secrets, s.Task.Configs = named(s.Task.Secrets, spec.KindSecret), named(s.Task.Configs, spec.KindConfig)
	text, _ := json.Marshal(s)
	out := map[string]any{}
	_ = json.Unmarshal(text, &out)
	return out
}

func compare(path string, a, b any, out *[]string) {
	am, aIs := a.(map[string]any)
	bm, bIs := b.(map[string]any)
	if aIs || bIs {
		keys := maps.Clone(am)
		if keys == nil {
			keys = map[string]any{}
		}
		maps.Copy(keys, bm)
		for _, k := range slices.Sorted(maps.Keys(keys)) {
			compare(strings.TrimPrefix(path+"."+k, "."), am[k], bm[k], out)
		}
		return
	}
	if at, bt := text(path, a), text(path, b); at != bt {
		*out = append(*out, fmt.Sprintf("%s: %s -> %s", path, at, bt))
	}
}

// text is a value on one line; what is empty is as good as absent.
func text(path string, v any) string {
	if s, ok := v.(string); ok && s != "" {
		return s
	}
	if n, ok := v.(float64); ok && n != 0 && isDuration(reflect.TypeFor[spec.ServiceSpec](), path) {
		return time.Duration(n).String()
	}
	b, _ := json.Marshal(v)
	switch s := string(b); s {
	case "null", "[]", `""`, "{}", "0", "false":
		return "-"
	default:
		return s
	}
}

// isDuration reports whether a path of JSON names, like task.stop_grace, leads from a type to a duration.
func isDuration(t reflect.Type, path string) bool {
	if t.Kind() == reflect.Pointer {
		t = t.Elem()
	}
	if t.Kind() != reflect.Struct {
		return path == "" && t == reflect.TypeFor[time.Duration]()
	}
	first, rest, _ := strings.Cut(path, ".")
	return slices.ContainsFunc(reflect.VisibleFields(t), func(f reflect.StructField) bool {
		name, _, _ := strings.Cut(f.Tag.Get("json"), ",")
		return name != "" && name == first && isDuration(f.Type, rest)
	})
}
