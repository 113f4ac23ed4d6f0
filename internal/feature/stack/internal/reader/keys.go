package reader

import (
	"errors"
	"maps"
	"slices"
	"strings"
)

// Keys lists the keys that Shoal doesn't use, each with what to do instead.
type Keys struct {
	Ignored      map[string]string // keys of services that have no effect
	IgnoredBelow map[string]string // paths of other keys without effect; a * is any name, or any item of a list
	Refused      map[string]string // keys of services that make a file wrong
}

// A Note says that keys of a file have no effect.
type Note struct {
	Places []string `json:"places"` // FILE:LINE
	Key    string   `json:"key"`
	Text   string   `json:"text,omitempty"` // what to do instead
}

func (n Note) String() string {
	s := strings.Join(n.Places, ", ") + ": " + n.Key + " is ignored"
	if n.Text != "" {
		s += ": " + n.Text
	}
	return s
}

// refusal returns an error that names all keys that are refused, or nil.
func (ss Sources) refusal(refused map[string]string) error {
	var errs []error
	for _, key := range slices.Sorted(maps.Keys(refused)) {
		for _, place := range ss.all("services", "*", key) {
			errs = append(errs, errors.New(strings.TrimSuffix(place+": "+key+" is not supported: "+refused[key], ": ")))
		}
	}
	return errors.Join(errs...)
}

// notes returns the keys that have no effect.
func (ss Sources) notes(keys Keys) (out []Note) {
	add := func(text string, path ...string) {
		key := slices.DeleteFunc(slices.Clone(path[2:]), func(k string) bool { return k == "*" })
		if places := ss.all(path...); len(places) > 0 {
			out = append(out, Note{places, strings.Join(key, "."), text})
		}
	}
	for key, text := range keys.Ignored {
		add(text, "services", "*", key)
	}
	for path, text := range keys.IgnoredBelow {
		add(text, strings.Split(path, ".")...)
	}
	slices.SortFunc(out, func(a, b Note) int { return strings.Compare(a.Key, b.Key) })
	return out
}

// forValidation returns a copy of a model without what needs no validation: keys that have no effect, and the
// repeated hosts that merged files can have.
func forValidation(model map[string]any, ignored map[string]string) map[string]any {
	model = clone(model)
	for _, s := range objects(model, "services") {
		maps.DeleteFunc(s, func(key string, _ any) bool { _, ok := ignored[key]; return ok })
		if hosts, ok := s["extra_hosts"].([]any); ok {
			seen := map[string]bool{}
			s["extra_hosts"] = slices.DeleteFunc(hosts, func(h any) (again bool) {
				again, seen[textAt(h)] = seen[textAt(h)], true
				return again
			})
		}
	}
	return model
}
