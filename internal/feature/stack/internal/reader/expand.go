package reader

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strings"

	composeschema "github.com/compose-spec/compose-go/v2/schema"
	composetemplate "github.com/compose-spec/compose-go/v2/template"
	dockerschema "github.com/docker/cli/cli/compose/schema"
	dockertemplate "github.com/docker/cli/cli/compose/template"
	"go.yaml.in/yaml/v3"
)

// Tags that remove what earlier files say about a key.
const (
	tagReset    = "!reset"
	tagOverride = "!override"
)

// layer is one document of a file, with its aliases and variables expanded.
type layer struct {
	*source
	vars    *variables
	docker  bool // 'docker stack' accepts the document, so Docker's schema checks it
	model   map[string]any
	cleared [][]string // paths of the keys with !reset or !override
	others  Sources    // the later files that Compose's rules have merged into it

	serviceGaps map[string][]Gap // by the services' names
}

// expansion is an attempt to make a layer.
type expansion struct {
	layer
	raw       bool
	compose   bool
	budget    budget
	selects   func(path []string) bool // see Options.Only
	gaps      []Gap
	ambiguous map[string]Ambiguity
	used      map[string]string // see reader
	warnings  []string
}

// layers returns the documents of a file. A file that the user has named can have the forms of 'docker stack'
// or those of Compose.
func (r *reader) layers(s *source, vars *variables) ([]*layer, error) {
	if s.rest != nil {
		return nil, s.rest
	}
	if s.named && r.compose == nil && len(s.docs) == 1 {
		e, err := r.expand(layer{source: s, vars: vars, docker: true}, s.docs[0])
		if errors.As(err, new(tooMuch)) {
			return nil, err
		}
		if err == nil && len(e.cleared) == 0 && dockerschema.Validate(e.model, "") == nil {
			return []*layer{r.accept(e)}, nil
		}
	}
	if r.documents += len(s.docs) - 1; r.documents > MaxFiles {
		return nil, fmt.Errorf("%s: more than %d documents follow a line ---: join some of them", s.name, MaxFiles)
	}
	var out []*layer
	for _, doc := range s.docs {
		e, err := r.expand(layer{source: s, vars: vars}, doc)
		if err != nil {
			return nil, err
		}
		e.model = unique(e.model)
		if err := composeschema.Validate(forValidation(e.model, r.keys.Ignored)); err != nil {
			return nil, Sources{s}.Located(err)
		}
		out = append(out, r.accept(e))
	}
	return out, nil
}

func names(set map[string]bool) string { return strings.Join(slices.Sorted(maps.Keys(set)), ", ") }

func (r *reader) expand(l layer, doc *yaml.Node) (*expansion, error) {
	e := &expansion{layer: l, raw: r.raw, compose: r.compose != nil, selects: r.selects, budget: r.budget,
		ambiguous: map[string]Ambiguity{}, used: r.used}
	e.serviceGaps = map[string][]Gap{}
	v, err := e.value(doc, nil)
	e.model, _ = v.(map[string]any)
	delete(e.model, "version") // every version is read alike
	return e, err
}

// accept returns the layer of an attempt, and takes over what the attempt counted.
func (r *reader) accept(e *expansion) *layer {
	r.budget = e.budget
	maps.Copy(r.ambiguous, e.ambiguous)
	r.keepGaps(&e.layer, e.gaps)
	for _, w := range e.warnings {
		r.warn("%s", w)
	}
	return &e.layer
}

// value returns the value of a node. In the node's path, a * is an item of a list.
func (e *expansion) value(n *yaml.Node, path []string) (any, error) {
	at := n
	n = resolved(n)
	if len(path) > MaxDepth {
		return nil, e.errorf(at, "lists and maps are nested more than %d levels deep", MaxDepth)
	}
	if err := e.budget.spend(len(n.Value), 1); err != nil {
		return nil, e.errorf(at, "%w", err)
	}
	switch n.Kind {
	case yaml.MappingNode:
		return e.fields(n, path)
	case yaml.SequenceNode:
		out := make([]any, 0, len(n.Content))
		for _, item := range n.Content {
			if resolved(item).Tag == tagReset {
				continue
			}
			v, err := e.value(item, append(path, "*"))
			if err != nil {
				return nil, err
			}
			out = append(out, v)
		}
		return out, nil
	}
	v, err := e.scalar(n, path)
	if err != nil && len(path) > 2 && path[0] == "services" {
		return nil, e.errorf(n, "service %s: %w", path[1], err)
	}
	if err != nil {
		return nil, e.errorf(n, "%w", err)
	}
	return v, nil
}

func (e *expansion) fields(n *yaml.Node, path []string) (map[string]any, error) {
	m := e.mapping(n)
	if m.err != nil {
		return nil, m.err
	}
	out := make(map[string]any, len(m.fields))
	for _, f := range m.fields {
		if err := e.budget.spend(len(f.key.Value), 0); err != nil {
			return nil, e.errorf(f.key, "%w", err)
		}
		below, tag := append(path, f.key.Value), resolved(f.value).Tag
		if e.selects != nil && !e.selects(below) {
			continue
		}
		if tag == tagReset || tag == tagOverride {
			e.cleared = append(e.cleared, slices.Clone(below))
		}
		if tag == tagReset {
			continue
		}
		v, err := e.value(f.value, below)
		if err != nil {
			return nil, err
		}
		out[f.key.Value] = v
	}
	return out, nil
}

func (e *expansion) scalar(n *yaml.Node, path []string) (v any, err error) {
	plain := *n
	if plain.Tag == tagOverride {
		plain.Tag = ""
	}
	if err := plain.Decode(&v); err != nil {
		return nil, err
	}
	v = e.asWritten(n, v, path)
	if err := checkWord(v, n.Value, path); err != nil {
		return nil, err
	}
	text, isText := v.(string)
	substituted := false
	switch {
	case !strings.Contains(text, "$"):
	case e.raw:
		return v, nil
	default:
		if v, err = e.substitute(n, path, text); err != nil {
			return nil, err
		}
		substituted = v != text
	}
	if isText && matches("services.*.ports.*", path) {
		return v, e.budget.spendOnPorts(v.(string))
	}
	return typed(v, path, e.docker, substituted)
}

// projectVariable is the variable that Compose's loader sets itself.
const projectVariable = "COMPOSE_PROJECT_NAME"

// hashDefaultRE finds a variable whose default is the hash of a password. As in 'docker stack', its $ begin no variables.
var hashDefaultRE = regexp.MustCompile(`\$\{\w+:?-[^${}]*\$(\d[a-z]?|y|apr1|argon2[id]*)(\$[^${}]+){2,}\}`)

// substitute replaces the variables in the text of a node, by the rules of Compose and of shells.
func (e *expansion) substitute(n *yaml.Node, path []string, text string) (out string, err error) {
	var failed error
	lookup := func(name string) (string, bool) {
		value, ok := e.vars.lookup(name)
		failed = cmp.Or(failed, e.vars.unreadable(name), e.budget.spend(len(value), 0))
		if failed != nil {
			return "", true
		}
		e.used[name] = value
		return value, ok
	}
	written := text
	if !e.compose {
		text = hashDefaultRE.ReplaceAllStringFunc(text, func(v string) string { return "$" + strings.ReplaceAll(v[1:], "$", "$$") })
	}
	if err = e.budget.scan(text); err == nil {
		out, err = composetemplate.SubstituteWithOptions(text, lookup, composetemplate.WithoutLogging)
	}
	if errors.As(err, new(*composetemplate.InvalidTemplateError)) { // its text has the value
		err = errors.New("the value has an invalid variable: write ${NAME}, or $$ for a dollar sign")
	}
	if err = cmp.Or(failed, err); err != nil {
		return "", err
	}
	e.noteGaps(e.at(n), path, text, out)
	if _, isVariable := entryOf(path, out); isVariable && !e.compose {
		if other, err := dockertemplate.Substitute(written, lookup); err == nil {
			e.noteOther(e.at(n), path, out, other)
		}
	}
	return out, failed
}
