package reader

import (
	"strings"

	"go.yaml.in/yaml/v3"
)

// Key is a key of a mapping in a file.
type Key struct {
	Above []string // the keys that lead to it; a * is an item of a list
	Name  string
	Place string // FILE:LINE
	Empty bool   // its value is null or an empty list, and isn't tagged !reset
	value *yaml.Node
}

// In reports whether the keys above match a pattern like services.*.deploy. The top level is "".
func (k Key) In(pattern string) bool { return matches(pattern, k.Above) }

// HasAnchor reports whether the key's value, or a part of it, has an anchor or is an alias.
func (k Key) HasAnchor() bool {
	return below(k.value, func(n *yaml.Node) bool { return n.Anchor != "" }) != nil
}

// below returns the first node at or below n that passes a test, or nil. It follows aliases.
func below(n *yaml.Node, test func(*yaml.Node) bool) *yaml.Node {
	if n = resolved(n); test(n) {
		return n
	}
	for _, c := range n.Content {
		if found := below(c, test); found != nil {
			return found
		}
	}
	return nil
}

// Walk calls visit for each key of the files, with aliases expanded. It leaves out what is below an x- key, unless
// that key is the name of an object. Key.Above is valid only during the call.
func (ss Sources) Walk(visit func(Key)) {
	var walk func(s *source, n *yaml.Node, above []string)
	walk = func(s *source, n *yaml.Node, above []string) {
		if n = resolved(n); n.Kind == yaml.SequenceNode {
			for _, item := range n.Content {
				walk(s, item, append(above, "*"))
			}
		}
		for _, f := range s.mapping(n).fields {
			name, v := f.key.Value, resolved(f.value)
			if s.only != nil && len(above) == 1 && (above[0] != "services" || !s.only[name]) {
				continue
			}
			empty := v.Kind == yaml.SequenceNode && len(v.Content) == 0 || v.Kind == yaml.ScalarNode && (v.Tag == "!!null" || v.Value == "")
			visit(Key{Above: above, Name: name, Place: s.at(f.key), Empty: empty && v.Tag != tagReset, value: v})
			if !strings.HasPrefix(name, "x-") || len(above) == 1 {
				walk(s, v, append(above, name))
			}
		}
	}
	for _, s := range ss {
		for _, doc := range s.docs {
			walk(s, doc, nil)
		}
	}
}
