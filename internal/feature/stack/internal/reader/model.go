package reader

import (
	"bytes"
	"encoding/json"
	"fmt"
	"iter"
	"maps"
	"slices"
	"strings"

	"github.com/compose-spec/compose-go/v2/override"
)

// sections are the top-level keys that define objects.
var sections = []string{"services", "networks", "volumes", "secrets", "configs"}

// Get returns the value at a path of keys in a model, or nil.
func Get(v any, path ...string) any {
	for _, key := range path {
		m, _ := v.(map[string]any)
		v = m[key]
	}
	return v
}

// mapAt returns the mapping at a path of keys, or nil.
func mapAt(v any, path ...string) map[string]any {
	m, _ := Get(v, path...).(map[string]any)
	return m
}

// madeAt returns the mapping at a path of keys. It adds the mappings that are missing.
func madeAt(m map[string]any, path ...string) map[string]any {
	for _, key := range path {
		if mapAt(m, key) == nil {
			m[key] = map[string]any{}
		}
		m = mapAt(m, key)
	}
	return m
}

// listOf returns a list unchanged, and a single value as a list.
func listOf(v any) []any {
	if list, ok := v.([]any); ok || v == nil {
		return list
	}
	return []any{v}
}

// textAt returns the text at a path of keys, or "".
func textAt(v any, path ...string) string {
	text, _ := Get(v, path...).(string)
	return text
}

// objects yields the mappings in a section of a model, sorted by name.
func objects(model map[string]any, section string) iter.Seq2[string, map[string]any] {
	return func(yield func(string, map[string]any) bool) {
		all := mapAt(model, section)
		for _, name := range slices.Sorted(maps.Keys(all)) {
			if m := mapAt(all, name); m != nil && !yield(name, m) {
				return
			}
		}
	}
}

// pairs returns a list of NAME=VALUE, or a mapping, as a mapping to texts. A name without a value maps to nil.
func pairs(v any) map[string]any {
	out := map[string]any{}
	switch v := v.(type) {
	case []any:
		for _, item := range v {
			name, value, ok := strings.Cut(fmt.Sprint(item), "=")
			if out[name] = nil; ok {
				out[name] = value
			}
		}
	case map[string]any:
		for name, value := range v {
			if out[name] = nil; value != nil {
				out[name] = fmt.Sprint(value)
			}
		}
	}
	return out
}

// clone returns a copy that shares no list and no mapping with a value.
func clone[T any](v T) T {
	var out any
	switch v := any(v).(type) {
	case []any:
		list := make([]any, len(v))
		for i, e := range v {
			list[i] = clone(e)
		}
		out = list
	case map[string]any:
		m := make(map[string]any, len(v))
		for k, e := range v {
			m[k] = clone(e)
		}
		out = m
	}
	if copied, ok := out.(T); ok {
		return copied
	}
	return v
}

// hasVariable reports whether a value has a $ in one of its texts.
func hasVariable(v any) bool {
	switch v := v.(type) {
	case string:
		return strings.Contains(v, "$")
	case []any:
		return slices.ContainsFunc(v, hasVariable)
	case map[string]any:
		return slices.ContainsFunc(slices.Collect(maps.Values(v)), hasVariable)
	}
	return false
}

// unique returns a model without the items of lists that later items replace, like a second mount at one target.
// It returns a model with items of wrong types unchanged: validation reports these with their lines.
func unique(model map[string]any) (out map[string]any) {
	err := guarded(func() (err error) { out, err = override.EnforceUnicity(clone(model)); return err })
	if err != nil {
		return model
	}
	return out
}

// guarded calls a function of the loaders, which panic on values of unexpected types.
func guarded(f func() error) (err error) {
	defer func() {
		if p := recover(); p != nil {
			err = fmt.Errorf("a value is empty or has the wrong type (%v): check the values in this part", p)
		}
	}()
	return f()
}

// plain returns a value of Docker's types as a model.
func plain(v any) (any, error) {
	b, err := json.Marshal(v)
	if err != nil {
		return nil, err
	}
	dec := json.NewDecoder(bytes.NewReader(b))
	dec.UseNumber()
	var out any
	err = dec.Decode(&out)
	return withNumbers(out), err
}

// withNumbers replaces the numbers of JSON by integers and floats.
func withNumbers(v any) any {
	switch v := v.(type) {
	case json.Number:
		if n, err := v.Int64(); err == nil {
			return int(n)
		}
		f, _ := v.Float64() // the encoder wrote it
		return f
	case []any:
		for i, e := range v {
			v[i] = withNumbers(e)
		}
	case map[string]any:
		for k, e := range v {
			v[k] = withNumbers(e)
		}
	}
	return v
}
