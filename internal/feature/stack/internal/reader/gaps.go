package reader

import (
	"fmt"
	"regexp"
	"slices"
	"strings"

	"github.com/compose-spec/compose-go/v2/template"
)

// A Gap is a value of a file that uses a variable which isn't set.
type Gap struct {
	Variable  string
	Defaulted bool   // the file names a default for the variable, which the value got
	Leading   bool   // the value begins with the variable
	Place     string // FILE:LINE
	// Path leads to the value, and a * in it is an item of a list. It is nil for a service's variable.
	Path []string
	// Text is the value. For a service's variable it is NAME=VALUE, or NAME alone.
	Text string
}

// An Ambiguity is what 'docker stack' makes of a service's variable, which can be another value.
type Ambiguity struct {
	Place string // FILE:LINE
	Other string // NAME=VALUE, as 'docker stack' reads the line
}

// plainRE finds variables that are empty when they are not set.
var plainRE = regexp.MustCompile(`\$(?:\{([A-Za-z_]\w*)\}|([A-Za-z_]\w*))`)

// gapsIn returns the variables that a text needs and doesn't get. A default that isn't used needs none.
func (v *variables) gapsIn(text string) (out []Gap) {
	plain := map[string]bool{}
	for _, m := range plainRE.FindAllStringSubmatch(strings.ReplaceAll(text, "$$", " "), -1) {
		plain[m[1]+m[2]] = true
	}
	lacks := func(name string) bool { _, ok := v.lookup(name); return !ok }
	for _, name := range v.reaching(text, func(name string) bool { return plain[name] && lacks(name) }) {
		out = append(out, Gap{Variable: name})
	}
	for _, name := range v.reaching(text, func(name string) bool { return !plain[name] && lacks(name) }) {
		out = append(out, Gap{Variable: name, Defaulted: true})
	}
	for _, name := range v.reaching(text, func(name string) bool { return v.onlyInFile(name) && v.gaps[name] != nil }) {
		out = append(out, v.gaps[name]...)
	}
	return distinct(out)
}

// maxGaps bounds the gaps of one value, because the variables of a file can pass theirs on to each other.
const maxGaps = 8

// distinct returns the first gap of each variable.
func distinct(gaps []Gap) (out []Gap) {
	for _, g := range gaps {
		if len(out) < maxGaps && !slices.ContainsFunc(out, func(o Gap) bool { return o.Variable == g.Variable }) {
			out = append(out, g)
		}
	}
	return out
}

// reaching returns those of some chosen variables whose values would appear in a text.
func (v *variables) reaching(text string, chosen func(name string) bool) (names []string) {
	const mark = "\x00"
	out, _ := template.SubstituteWithOptions(strings.ReplaceAll(text, mark, ""), func(name string) (string, bool) {
		if chosen(name) {
			return mark + name + mark, true
		}
		value, ok := v.lookup(name)
		return strings.Repeat("x", min(len(value), 1)), ok
	}, template.WithoutLogging) // the caller has substituted the text without an error
	for i, part := range strings.Split(out, mark) {
		if i%2 == 1 {
			names = append(names, part)
		}
	}
	return names
}

// entryOf returns a value as NAME=VALUE if its path is that of a service's variable.
func entryOf(path []string, value string) (entry string, ok bool) {
	switch {
	case !matches("services.*.environment.*", path):
		return "", false
	case path[3] == "*":
		return value, true
	}
	return path[3] + "=" + value, true
}

// noteGaps records the gaps of a text that became a value at a path.
func (e *expansion) noteGaps(place string, path []string, text, value string) {
	for _, g := range e.vars.gapsIn(text) {
		g.Place, g.Path, g.Text = place, slices.Clone(path), value
		g.Leading = strings.HasPrefix(text, "${"+g.Variable+"}")
		if entry, ok := entryOf(path, value); ok {
			g.Path, g.Text = nil, entry
		}
		e.gaps = append(e.gaps, g)
	}
}

// noteOther records what 'docker stack' makes of a value, if the value is a service's variable. Of several lines
// with the same result, the last one counts.
func (e *expansion) noteOther(place string, path []string, value, other string) {
	entry, ok := entryOf(path, value)
	if ok {
		other, _ = entryOf(path, other)
		e.ambiguous[entry] = Ambiguity{place, other}
	}
}

// keepGaps takes over the gaps of a layer. Those of a file that is only extended count when a service extends them.
func (r *reader) keepGaps(l *layer, gaps []Gap) {
	for _, g := range gaps {
		ofService := len(g.Path) > 2 && g.Path[0] == "services"
		if ofService {
			l.serviceGaps[g.Path[1]] = append(l.serviceGaps[g.Path[1]], g)
		}
		if l.only == nil || g.Path == nil {
			r.gaps = append(r.gaps, g)
		}
	}
}

// inheritGaps gives a service the gaps of the one that it extends.
func (r *reader) inheritGaps(l *layer, name string, from *layer, other string) {
	gaps := slices.Clone(from.serviceGaps[other])
	for i, g := range gaps {
		gaps[i].Path = slices.Concat([]string{"services", name}, g.Path[2:])
	}
	r.keepGaps(l, gaps)
}

// unsetNames returns the variables that some values lack, and that have no default.
func unsetNames(gaps []Gap) map[string]bool {
	out := map[string]bool{}
	for _, g := range gaps {
		if !g.Defaulted && g.Text != g.Variable {
			out[g.Variable] = true
		}
	}
	return out
}

// assignmentRE splits a line in the format of .env into its name and, unless it has none, its value.
var assignmentRE = regexp.MustCompile(`^\s*(?:export\s+)?([\w.-]+)\s*(?:[=:]\s*(.*))?$`)

// gapsOfFile returns the gaps of a text in the format of .env, by the names that it sets. values has what it gave.
func (v *variables) gapsOfFile(path, text string, values map[string]string) map[string][]Gap {
	out := map[string][]Gap{}
	known := &variables{shell: v.shell, file: v.file, below: append(slices.Clip(v.below), values), gaps: map[string][]Gap{}}
	for _, name := range nameRE.FindAllString(text, -1) { // a long .env isn't copied for each file
		if gaps, has := v.gaps[name]; has {
			known.gaps[name] = gaps
		}
	}
	for i, line := range strings.Split(text, "\n") {
		m := assignmentRE.FindStringSubmatch(strings.TrimSpace(line))
		if m == nil {
			continue
		}
		name, written := m[1], m[2]
		value, set := values[name]
		gaps, entry := known.gapsIn(substituted(written)), name+"="+value
		if !set {
			gaps, entry = []Gap{{Variable: name}}, name
		}
		for j := range gaps {
			gaps[j].Place, gaps[j].Text = fmt.Sprintf("%s:%d", path, i+1), entry
		}
		out[name], known.gaps[name] = gaps, gaps
	}
	return out
}

// substituted returns the part of a value in the format of .env in which variables are replaced.
func substituted(written string) string {
	switch {
	case strings.HasPrefix(written, "'"):
		return ""
	case strings.HasPrefix(written, `"`):
		written, _, _ = strings.Cut(strings.NewReplacer(`\\`, "", `\$`, "", `\"`, "").Replace(written[1:]), `"`)
		return written
	}
	written, _, _ = strings.Cut(written, " #")
	return written
}

var nameRE = regexp.MustCompile(`[A-Za-z_]\w*`)
