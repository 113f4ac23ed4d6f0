package traefik

import (
	"fmt"
	"regexp"
	"slices"
	"strconv"

	"github.com/compose-spec/compose-go/v2/template"
)

// Variables fills in the variables of stack files. One that is unset and has no default gets a word that passes as a
// part of a host or a path. Restore turns that back, so the routes have the same variable.
type Variables struct {
	Values map[string]string
	unset  []string
}

var variable = regexp.MustCompile(`\$\$|\$\{(\w+)(?::?\?[^}]*)?\}|\$([A-Za-z_]\w*)`)

func word(i int) string { return fmt.Sprintf("zq%dqz", i) }

var words = regexp.MustCompile(`(?i)zq(\d+)qz`)

func (v *Variables) fill(text string) string {
	text = variable.ReplaceAllStringFunc(text, func(use string) string {
		m := variable.FindStringSubmatch(use)
		name := m[1] + m[2]
		if _, set := v.Values[name]; set || name == "" {
			return use
		}
		if !slices.Contains(v.unset, name) {
			v.unset = append(v.unset, name)
		}
		return word(slices.Index(v.unset, name))
	})
	filled, err := template.Substitute(text, func(name string) (string, bool) { value, ok := v.Values[name]; return value, ok })
	if err != nil {
		return text
	}
	return filled
}

// Restore returns a text with the variables that were unset.
func (v *Variables) Restore(text string) string {
	return words.ReplaceAllStringFunc(text, func(w string) string {
		if i, _ := strconv.Atoi(words.FindStringSubmatch(w)[1]); i < len(v.unset) {
			return "${" + v.unset[i] + "}"
		}
		return w
	})
}
