package reader

import (
	"cmp"
	"fmt"
	"regexp"
	"slices"
	"strings"

	"go.yaml.in/yaml/v3"
)

// field is a key of a mapping, with its value.
type field struct{ key, value *yaml.Node }

// mapping has the fields of a YAML mapping, including those that << merges in.
type mapping struct {
	fields []field
	byName map[string]field
	err    error // about a key that is wrong
}

// resolved returns the node that an alias stands for. It returns other nodes unchanged.
func resolved(n *yaml.Node) *yaml.Node {
	for n.Kind == yaml.AliasNode {
		n = n.Alias
	}
	return n
}

// mapping returns the fields of a node. A node that isn't a mapping has none.
func (s *source) mapping(n *yaml.Node) *mapping {
	if n = resolved(n); n.Kind != yaml.MappingNode {
		return &mapping{}
	}
	if m := s.mappings[n]; m != nil {
		return m
	}
	m := &mapping{byName: map[string]field{}}
	s.mappings[n] = m
	var merged []*yaml.Node
	for i := 0; i+1 < len(n.Content); i += 2 {
		k, v := resolved(n.Content[i]), n.Content[i+1]
		first, twice := m.byName[k.Value]
		switch {
		case k.Kind != yaml.ScalarNode:
			m.err = s.errorf(k, "a key must be text: put quotes around a value that begins with {{")
		case k.Tag == "!!merge" && resolved(v).Kind == yaml.SequenceNode:
			merged = append(merged, resolved(v).Content...)
		case k.Tag == "!!merge":
			merged = append(merged, v)
		case twice:
			m.err = s.errorf(k, "the key %s is in line %d already: remove one of them", k.Value, first.key.Line)
		default:
			m.add(field{k, v})
		}
	}
	for _, other := range merged { // the mapping's own keys win, then the earlier mappings
		if resolved(other).Kind != yaml.MappingNode {
			m.err = s.errorf(other, "<< merges only mappings: name the anchor of one")
		}
		from := s.mapping(other)
		m.err = cmp.Or(m.err, from.err)
		for _, f := range from.fields {
			if _, ok := m.byName[f.key.Value]; !ok {
				m.add(f)
			}
		}
	}
	return m
}

func (m *mapping) add(f field) {
	m.fields = append(m.fields, f)
	m.byName[f.key.Value] = f
}

// locate returns the deepest node of a path that exists below n, and how many of the path's keys lead to it.
// An item of a list is named by a part of its text.
func (s *source) locate(n *yaml.Node, path []string) (found *yaml.Node, depth int) {
	for _, key := range path {
		if f, ok := s.mapping(n).byName[key]; ok {
			found, n = f.key, f.value
		} else if item := itemWith(resolved(n), key); item != nil {
			found, n = item, item
		} else {
			break
		}
		depth++
	}
	return found, depth
}

// maxSearched is the length of the longest list in which an item is searched: each item can have a warning.
const maxSearched = 200

// itemWith returns the first item of a list that is a text, or else contains it. It returns nil if there is none.
func itemWith(list *yaml.Node, text string) *yaml.Node {
	if list.Kind != yaml.SequenceNode || len(list.Content) > maxSearched {
		return nil
	}
	i := slices.IndexFunc(list.Content, func(n *yaml.Node) bool { return n.Kind == yaml.ScalarNode && n.Value == text })
	if i < 0 {
		i = slices.IndexFunc(list.Content, func(n *yaml.Node) bool { return contains(n, text) })
	}
	if i < 0 {
		return nil
	}
	return list.Content[i]
}

func contains(n *yaml.Node, text string) bool {
	return strings.Contains(n.Value, text) ||
		slices.ContainsFunc(n.Content, func(c *yaml.Node) bool { return contains(c, text) })
}

// Sources are the files that a stack is read from, each after those that it overrides.
type Sources []*source

// Place returns FILE:LINE of a key, or of the nearest key above it. An item of a list is named by a part of its
// text. If no file has any key of the path, Place returns the name of the first file.
func (ss Sources) Place(path ...string) string {
	best, depth := ss[max(0, slices.IndexFunc(ss, func(s *source) bool { return s.named }))].name, 0
	for _, s := range slices.Backward(ss) {
		for _, doc := range slices.Backward(s.docs) {
			if n, d := s.locate(doc, path); d > depth {
				best, depth = s.at(n), d
			}
		}
	}
	return best
}

// all returns FILE:LINE of each key that has a value and matches a path. A * is any name, or any item of a list.
func (ss Sources) all(path ...string) (places []string) {
	seen := map[string]bool{} // a key that an anchor brings into several services has one place
	var walk func(s *source, f field, depth int)
	walk = func(s *source, f field, depth int) {
		n := resolved(f.value)
		switch {
		case depth == 2 && s.only != nil && (path[0] != "services" || !s.only[f.key.Value]):
		case n.Tag == "!!null" || n.Tag == tagReset:
		case depth == len(path):
			if place := s.at(f.key); !seen[place] {
				seen[place] = true
				places = append(places, place)
			}
		case path[depth] != "*":
			if next, ok := s.mapping(n).byName[path[depth]]; ok {
				walk(s, next, depth+1)
			}
		case n.Kind == yaml.SequenceNode:
			for _, item := range n.Content {
				walk(s, field{item, item}, depth+1)
			}
		default:
			for _, next := range s.mapping(n).fields {
				walk(s, next, depth+1)
			}
		}
	}
	for _, s := range ss {
		for _, doc := range s.docs {
			walk(s, field{doc, doc}, 0)
		}
	}
	return places
}

// pathRE finds the key that an error of a library is about.
var pathRE = regexp.MustCompile(`\b(services|networks|volumes|secrets|configs|include)(\.[^\s.:'"]+|\[[^\s\]]+\])*`)

// Located adds file and line to an error of a library that names a key, like services.web.image.
func (ss Sources) Located(err error) error {
	text := strings.Join(strings.Fields(strings.TrimPrefix(err.Error(), decodeFailed)), " ")
	for _, s := range ss {
		if n := s.noBreakSpace(); n > 0 {
			return fmt.Errorf("%s:%d: %s", s.name, n, noBreakText)
		}
	}
	path := keysOf(pathRE.FindString(text))
	if before, key, ok := strings.Cut(text, "Additional property "); ok {
		key, _, _ = strings.Cut(key, " is not allowed")
		path = append(keysOf(pathRE.FindString(before)), key)
		text += ": check its spelling and its indentation"
	}
	return fmt.Errorf("%s: %s", ss.Place(path...), strings.TrimPrefix(text, "(root) "))
}

// decodeFailed begins the errors of binding values to types.
const decodeFailed = "decoding failed due to the following error(s):"

// keysOf splits a path like services[web].ports.0 into keys. It ends before the first index of a list.
func keysOf(path string) []string {
	keys := strings.FieldsFunc(path, func(r rune) bool { return r == '.' || r == '[' || r == ']' })
	for i, k := range keys {
		if i > 1 && strings.Trim(k, "0123456789") == "" {
			return keys[:i]
		}
	}
	return keys
}
