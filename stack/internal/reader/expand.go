package reader

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strings"
	"time"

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
	docker  bool // 'docker stack' accepts the document, so Docker's rules read it
	model   map[string]any
	cleared [][]string // paths of the keys with !reset or !override
	others  Sources    // the later files that Compose's rules have merged into it
}

// expansion is an attempt to make a layer.
type expansion struct {
	layer
	raw      bool
	compose  bool
	budget   budget
	selects  func(path []string) bool // see Options.Only
	unset    map[string]bool          // variables without a value and without a default
	fromFile map[string]bool          // variables that .env gave their values
	warnings []string
	noted    map[*yaml.Node]string // see source.surprises
}

// layers returns the documents of a file. If the user named the file and 'docker stack' accepts it, Docker's
// rules apply. Otherwise those of Compose apply.
func (r *reader) layers(s *source, vars *variables) ([]*layer, error) {
	if s.named && r.compose == nil {
		e, err := r.expand(layer{source: s, vars: vars, docker: true}, s.docs[0])
		if errors.As(err, new(tooMuch)) {
			return nil, err
		}
		if err == nil && len(e.cleared) == 0 && dockerschema.Validate(e.model, "") == nil {
			if len(s.docs) > 1 || s.rest != nil {
				r.warn("%s: only the first document is read, as in 'docker stack': "+
					"put what follows the line --- into a file of its own", s.name)
			}
			if len(e.fromFile) > 0 {
				r.warn("%s: taken from .env, which 'docker stack' doesn't read: %s", s.name, names(e.fromFile))
			}
			s.docs, s.unread = s.docs[:1], s.docs[1:]
			return []*layer{r.accept(e)}, nil
		}
	}
	if s.rest != nil {
		return nil, s.rest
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
	e := &expansion{layer: l, raw: r.raw, compose: r.compose != nil, selects: r.selects, budget: r.budget, unset: map[string]bool{},
		fromFile: map[string]bool{}, noted: map[*yaml.Node]string{}}
	v, err := e.value(doc, nil)
	e.model, _ = v.(map[string]any)
	delete(e.model, "version") // every version is read alike
	return e, err
}

// accept returns the layer of an attempt, and takes over what the attempt counted.
func (r *reader) accept(e *expansion) *layer {
	r.budget = e.budget
	maps.Copy(r.unset, e.unset)
	maps.Copy(e.surprises, e.noted)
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
	if t, ok := v.(time.Time); ok {
		if e.compose {
			return n.Value, nil
		}
		e.warn(n, "%s is read as the date %q, as in 'docker stack': put quotes around it", n.Value, t)
		return t.String(), nil
	}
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
		if v, err = e.substitute(n, text); err != nil {
			return nil, err
		}
		substituted = v != text
	}
	if isText && matches("services.*.ports.*", path) {
		return v, e.budget.spendOnPorts(v.(string))
	}
	v, err = typed(v, path, e.docker, substituted)
	e.warnOfMisread(n, v, path)
	return v, err
}

func (e *expansion) warn(n *yaml.Node, format string, args ...any) {
	e.noted[n] = fmt.Sprintf(format, args...)
	e.warnings = append(e.warnings, e.at(n)+": "+e.noted[n])
}

// plainRE finds variables that are empty when they are not set.
var plainRE = regexp.MustCompile(`\$(?:\{([A-Za-z_]\w*)\}|([A-Za-z_]\w*))`)

// surprises are the forms of variables that Docker reads differently than a shell and Compose.
var surprises = []struct {
	form *regexp.Regexp
	text string
}{
	{regexp.MustCompile(`\$[A-Za-z_]\w*:?[-?]`), "the text after $NAME is read as its default or message, " +
		"as in 'docker stack': write ${NAME} to keep that text"},
	{regexp.MustCompile(`\$\{\w+:?-[^}]*\$[{A-Za-z_]`), "a variable in another variable's default is not replaced, " +
		"as in 'docker stack': set the outer variable without a default"},
	{regexp.MustCompile(`\$\{\w+:?\?[^}]*-`), "the hyphen in the message of ${NAME:?message} begins a default, " +
		"as in 'docker stack': remove the hyphen"},
}

// projectVariable is the variable that Compose's loader sets itself.
const projectVariable = "COMPOSE_PROJECT_NAME"

// dockerRE finds the variables that Docker knows.
var dockerRE = regexp.MustCompile(`\$\{[A-Za-z_]\w*(:?[-?][^}]*)?\}|\$[A-Za-z_]`)

// substitute replaces the variables in the text of a node.
func (e *expansion) substitute(n *yaml.Node, text string) (out string, err error) {
	var failed error
	lookup := func(name string) (string, bool) {
		value, ok := e.vars.lookup(name)
		if name == projectVariable {
			e.noted[n] = "$" + name + " is no longer set to the word " + projectName + ": write that word in its place"
		}
		if e.vars.onlyInFile(name) {
			e.fromFile[name] = true
		}
		if !ok && e.vars.broken != nil && strings.Contains(e.vars.text, name) {
			failed = cmp.Or(failed, fmt.Errorf("$%s can't be read: %w", name, e.vars.broken))
		}
		if failed = cmp.Or(failed, e.budget.spend(len(value), 0)); failed != nil {
			return "", true
		}
		return value, ok
	}
	unescaped := strings.ReplaceAll(text, "$$", " ")
	if e.docker {
		out, err = dockertemplate.Substitute(text, lookup)
		for _, s := range surprises {
			if s.form.MatchString(unescaped) {
				e.warn(n, "%s", s.text)
			}
		}
		if strings.Contains(dockerRE.ReplaceAllString(unescaped, ""), "$") {
			e.warn(n, "a $ that begins no variable is dropped, as in 'docker stack': write $$ for a dollar sign")
		}
	} else if err = e.budget.scan(text); err == nil {
		out, err = composetemplate.SubstituteWithOptions(text, lookup, composetemplate.WithoutLogging)
	}
	if errors.As(err, new(*composetemplate.InvalidTemplateError)) {
		err = fmt.Errorf("%.80q has an invalid variable: write ${NAME}, or $$ for a dollar sign", text)
	}
	if err = cmp.Or(failed, err); err != nil {
		return "", err
	}
	for _, m := range plainRE.FindAllStringSubmatch(unescaped, -1) {
		if _, ok := e.vars.lookup(m[1] + m[2]); !ok {
			e.unset[m[1]+m[2]] = true
		}
	}
	return out, nil
}
