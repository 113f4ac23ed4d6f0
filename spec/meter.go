package spec

import (
	"fmt"
	"strings"
	"text/template"
	"text/template/parse"
	"time"
)

// Bounds of one template. A step is a short action; a long one counts as several. Managers
// have to agree on what a service's template gives, so their bound can't be a time.
const (
	maxTemplateSteps = 1_000_000
	maxTemplateBytes = 64 << 20 // that its functions return
	maxTemplateTime  = 10 * time.Second
)

// meter ends a template that takes too much of the machine: text/template has no end of its
// own for {{range 9999999999}}.
type meter struct {
	steps, bytes int
	until        time.Time // zero: whenever
	// swarm is set once a template has needed what only a swarm's templates have: see execute.
	swarm bool
}

// stepName is the function that is called before each action.
const stepName = "_step"

func (m *meter) step(n int) (string, error) {
	m.steps += n
	if m.steps > maxTemplateSteps {
		return "", fmt.Errorf("it takes more than %d steps", maxTemplateSteps)
	}
	if !m.until.IsZero() && time.Now().After(m.until) {
		return "", fmt.Errorf("it takes longer than %s", maxTemplateTime)
	}
	return "", nil
}

// makes tells whether a function may return so many bytes.
func (m *meter) makes(n int) error {
	if m.bytes += n; n < 0 || m.bytes < 0 || m.bytes > maxTemplateBytes {
		m.bytes = maxTemplateBytes
		return fmt.Errorf("its functions return more than %d MB", maxTemplateBytes>>20)
	}
	return nil
}

// made counts what a function returns that can't return much more than it gets.
func made[A any](m *meter, fn func(A) string) func(A) (string, error) {
	return func(a A) (string, error) {
		s := fn(a)
		return s, m.makes(len(s))
	}
}

// textSize is how long an argument is as text, at most.
func textSize(v any) int {
	switch v := v.(type) {
	case string:
		return len(v)
	case nil, bool, int, int64, uint64, float64:
		return 32
	default:
		return len(fmt.Sprint(v))
	}
}

// prints bounds a function that writes each argument once, each byte as so many.
func (m *meter) prints(each int, fn func(...any) string) func(...any) (string, error) {
	return func(args ...any) (string, error) {
		n := 0
		for _, a := range args {
			n += each * (textSize(a) + 1)
		}
		if err := m.makes(n); err != nil {
			return "", err
		}
		return fn(args...), nil
	}
}

// printf is fmt.Sprintf, whose verbs may name one argument again and again, and widths.
func (m *meter) printf(format string, args ...any) (string, error) {
	longest, width, number := 0, 0, 0
	for _, a := range args {
		longest = max(longest, textSize(a))
	}
	verbs, each := 0, 1
	for i := range len(format) {
		switch c := format[i]; {
		case c == '%':
			verbs++
		case c >= '0' && c <= '9':
			number = min(10*number+int(c-'0'), 1e6) // more is no width to fmt
			width = max(width, number)
			continue
		case c == '*':
			width = 1e6
		case c == 'q' || c == 'x' || c == 'X' || c == 'U' || c == '#' || c == '+':
			each = 12
		}
		number = 0
	}
	if n := verbs * (each*longest + width); n > maxTemplateBytes {
		return "", m.makes(n)
	}
	s := fmt.Sprintf(format, args...)
	return s, m.makes(len(s))
}

func (m *meter) join(list []string, sep string) (string, error) {
	n := len(sep) * len(list)
	for _, s := range list {
		n += len(s)
	}
	if err := m.makes(n); err != nil {
		return "", err
	}
	return strings.Join(list, sep), nil
}

// swarmFuncs are the functions that a swarm's templates have in another form.
func (m *meter) swarmFuncs() template.FuncMap {
	return template.FuncMap{"join": func(sep string, words ...string) (string, error) { return m.join(words, sep) }}
}

func (m *meter) split(s, sep string) ([]string, error) {
	if err := m.makes(len(s) + 16*strings.Count(s, sep)); err != nil { // a string's own size
		return nil, err
	}
	return strings.Split(s, sep), nil
}

// funcs are Docker's for all templates, and text/template's own that make text.
func (m *meter) funcs() template.FuncMap {
	return template.FuncMap{
		stepName: m.step,
		"join":   m.join, "split": m.split, "upper": made(m, strings.ToUpper), "lower": made(m, strings.ToLower), "title": made(m, strings.ToTitle),
		"printf": m.printf, "print": m.prints(1, func(a ...any) string { return fmt.Sprint(a...) }), "println": m.prints(1, func(a ...any) string { return fmt.Sprintln(a...) }),
		"html": m.prints(6, template.HTMLEscaper), "js": m.prints(6, template.JSEscaper), "urlquery": m.prints(3, template.URLQueryEscaper),
	}
}

// metered parses a template whose steps m counts.
func (m *meter) metered(text string, more template.FuncMap) (*template.Template, error) {
	t, err := template.New("").Option("missingkey=error").Funcs(m.funcs()).Funcs(more).Parse(text)
	if err != nil {
		return nil, err
	}
	for _, one := range t.Templates() {
		if one.Tree != nil {
			count(one.Root)
		}
	}
	return t, nil
}

// count puts a call of step before each action of a list, and at its beginning: a loop may
// have no action.
func count(l *parse.ListNode) {
	if l == nil {
		return
	}
	out := []parse.Node{stepBefore("")}
	for _, n := range l.Nodes {
		branch := func(b *parse.BranchNode) {
			out = append(out, stepBefore(b.Pipe.String()))
			count(b.List)
			count(b.ElseList)
		}
		switch n := n.(type) {
		case *parse.ActionNode:
			out = append(out, stepBefore(n.Pipe.String()))
		case *parse.TemplateNode:
			out = append(out, stepBefore(n.String()))
		case *parse.IfNode:
			branch(&n.BranchNode)
		case *parse.RangeNode:
			branch(&n.BranchNode)
		case *parse.WithNode:
			branch(&n.BranchNode)
		}
		out = append(out, n)
	}
	l.Nodes = out
}

// stepBefore is {{_step N}}, for an action with this text.
func stepBefore(text string) parse.Node {
	trees, err := parse.Parse("", fmt.Sprintf("{{%s %d}}", stepName, 1+len(text)/16), "", "", map[string]any{stepName: 0})
	if err != nil {
		panic(err) // a constant
	}
	return trees[""].Root.Nodes[0]
}
