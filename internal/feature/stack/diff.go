package stack

import (
	"encoding/json"
	"fmt"
	"maps"
	"reflect"
	"slices"
	"strings"
	"time"

	"github.com/shoalnet/shoal/internal/base/conceal"
	"github.com/shoalnet/shoal/spec"
)

// differences are the fields in which two specs differ, like "task.image: web:1 -> web:2". They show no
// value that can be a password.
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
	for _, line := range conceal.Changes(a.Task.Env, b.Task.Env) {
		out = append(out, "task.env."+line)
	}
	if len(conceal.Changes(a.Task.Env, b.Task.Env)) == 0 && !slices.Equal(a.Task.Env, b.Task.Env) {
		out = append(out, "task.env: the order changes")
	}
	a.Task.Env, b.Task.Env = nil, nil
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
	out["volumes"] = volumesByName(items(out["volumes"]))
	return out
}

// volumesByName returns the settings of volumes so that each change gets its own line.
func volumesByName(list []any) map[string]any {
	out := map[string]any{}
	for _, item := range list {
		v := mapping(item)
		if age, ok := v["standby"].(float64); ok {
			v["standby"] = time.Duration(age).String()
		}
		out[fmt.Sprint(v["name"])] = v
		delete(v, "name")
	}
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
	at, bt := text(path, a), text(path, b)
	switch shownA, shownB := text(path, shown(a)), text(path, shown(b)); {
	case at == bt:
	case isFreeText(path) || shownA == shownB:
		*out = append(*out, path+" "+conceal.Verb(at != "-", bt != "-"))
	default:
		*out = append(*out, fmt.Sprintf("%s: %s -> %s", path, shownA, shownB))
	}
}

// freeTexts are the fields into which files put variables with passwords, with all that is below them.
var freeTexts = []string{"labels", "task.labels", "task.command", "task.entrypoint", "task.health.command", "task.health.exec", "backend_check"}

func isFreeText(path string) bool {
	return path != "labels."+LabelImage && slices.ContainsFunc(freeTexts, func(field string) bool {
		return strings.HasPrefix(path+".", field+".")
	})
}

// privateKeys are those of mounts and routes whose values can have passwords.
var privateKeys = []string{"driver_opts", "labels", "options"}

// shown returns a list of a spec without the privateKeys of its items. It returns other values unchanged.
func shown(v any) any {
	list := slices.Clone(items(v))
	for i, item := range list {
		if m := maps.Clone(mapping(item)); m != nil {
			maps.DeleteFunc(m, func(key string, _ any) bool { return slices.Contains(privateKeys, key) })
			list[i] = m
		}
	}
	if list == nil {
		return v
	}
	return list
}

// withoutSecrets removes the secrets that the files have taken from variables from a plan's texts, and from its error.
// p may be nil.
func (p *Plan) withoutSecrets(err error) error {
	if p == nil || p.objects.file == nil {
		return err
	}
	hider, lists := p.objects.file.read.Hider, [][]string{p.Warnings}
	for _, ch := range p.Changes {
		lists = append(lists, ch.Fields)
	}
	for _, list := range lists {
		for i, text := range list {
			list[i] = hider.Text(text)
		}
	}
	return hider.Error(err)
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
