package reader

import (
	"slices"
	"strings"

	"go.yaml.in/yaml/v3"
)

// Origin tells which lines give a key its value, and what is special about them.
type Origin struct {
	Places   []string // FILE:LINE in each file that has the key; only the special line if there is one
	Unread   bool     // the key is in a document that isn't read
	Surprise string   // how 'docker stack' reads the line differently than Compose, and what to write instead
	Variable bool     // the surprise is about a variable, and the rules of Compose avoid it
}

// Origin returns the origin of the key at a path. If the key's value has an item, only that item counts.
func (ss Sources) Origin(item string, path ...string) (out Origin) {
	type hit struct {
		*source
		field
		unread bool
	}
	var keys, items []hit
	for _, s := range ss {
		for i, doc := range slices.Concat(s.docs, s.unread) {
			f, ok := s.field(doc, path)
			if !ok {
				continue
			}
			keys = append(keys, hit{s, f, i >= len(s.docs)})
			if f, ok := s.item(f.value, item); ok {
				items = append(items, hit{s, f, i >= len(s.docs)})
			}
		}
	}
	if len(items) == 0 { // a variable may stand for the item's text
		items = keys
	}
	for _, h := range slices.Backward(items) {
		if h.unread {
			return Origin{Places: []string{h.at(h.key)}, Unread: true}
		}
		if n := below(h.value, func(n *yaml.Node) bool { return h.surprises[n] != "" }); n != nil {
			return Origin{Places: []string{h.at(n)}, Surprise: h.surprises[n],
				Variable: strings.Contains(n.Value, "$") && !strings.Contains(n.Value, projectVariable)}
		}
	}
	for _, h := range keys {
		if f, ok := h.item(h.value, item); ok {
			h.field = f
		}
		out.Places = append(out.Places, h.at(h.key))
	}
	return out
}

// field returns the field at a path of keys below a node.
func (s *source) field(n *yaml.Node, path []string) (f field, ok bool) {
	for _, key := range path {
		if f, ok = s.mapping(n).byName[key]; !ok {
			return f, false
		}
		n = f.value
	}
	return f, ok
}

// item returns the field of a mapping with a name, or the item of a list that contains the name.
func (s *source) item(n *yaml.Node, name string) (field, bool) {
	if f, ok := s.mapping(n).byName[name]; ok || name == "" {
		return f, ok
	}
	found := itemWith(resolved(n), name)
	return field{found, found}, found != nil
}
