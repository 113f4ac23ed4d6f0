package stack

import (
	"bytes"
	"strings"

	"go.yaml.in/yaml/v3"
)

// Config is the file as it is understood: merged, in its long forms, with absolute paths and,
// unless it was loaded raw, with its variables filled in. It can be deployed again.
func (f *File) Config() ([]byte, error) {
	model := f.model
	if f.Project != nil {
		model, _ = escaped(f.model).(map[string]any)
	}
	var b bytes.Buffer
	e := yaml.NewEncoder(&b)
	e.SetIndent(2)
	if err := e.Encode(withQuotes(model)); err != nil {
		return nil, err
	}
	return b.Bytes(), e.Close()
}

// escaped returns a copy in which no $ begins a variable.
func escaped(v any) any {
	switch v := v.(type) {
	case string:
		return strings.ReplaceAll(v, "$", "$$")
	case []any:
		out := make([]any, 0, len(v))
		for _, e := range v {
			out = append(out, escaped(e))
		}
		return out
	case map[string]any:
		out := make(map[string]any, len(v))
		for k, e := range v {
			out[k] = escaped(e)
		}
		return out
	}
	return v
}

// quoted is a text that the encoder would write in a form which reads as something else.
type quoted string

// MarshalYAML implements yaml.Marshaler.
func (q quoted) MarshalYAML() (any, error) {
	return &yaml.Node{Kind: yaml.ScalarNode, Style: yaml.DoubleQuotedStyle, Value: string(q)}, nil
}

// withQuotes returns a copy in which such texts are quoted: the key that merges, and several lines that begin with white space.
func withQuotes(v any) any {
	switch v := v.(type) {
	case string:
		if v == "<<" || strings.Contains(v, "\n") && strings.TrimLeft(v, " \t\n") != v {
			return quoted(v)
		}
	case []any:
		out := make([]any, 0, len(v))
		for _, e := range v {
			out = append(out, withQuotes(e))
		}
		return out
	case map[string]any:
		out := make(map[any]any, len(v))
		for k, e := range v {
			out[withQuotes(k)] = withQuotes(e)
		}
		return out
	}
	return v
}
