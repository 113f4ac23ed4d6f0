package reader

import (
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"go.yaml.in/yaml/v3"
)

// freeTexts are the keys whose values are text, but may be written as numbers or booleans.
var freeTexts = []string{
	"services.*.environment.*", "services.*.deploy.labels.*", "services.*.logging.options.*",
	"*.*.labels.*", "*.*.driver_opts.*",
}

// warnOfMisread warns of a number or boolean v that differs from what the author of the node meant. The value stays,
// because Docker reads it alike and running services have it.
func (e *expansion) warnOfMisread(n *yaml.Node, v any, path []string) {
	if text := misread(n.Value, v, path); text != "" {
		e.warnings = append(e.warnings, e.at(n)+": "+text)
	}
}

// misread returns the warning for a value, or "". It shows no free text, which can be a password.
func misread(written string, v any, path []string) string {
	if len(path) == 0 || strings.HasPrefix(path[0], "x-") {
		return ""
	}
	if mode, ok := v.(int); ok && kindOf(path) == asMode && !strings.HasPrefix(written, "0") && looksOctal(mode) {
		return fmt.Sprintf("mode %d is a decimal number, and gives the permissions %#[1]o: write 0%[1]d in the file", mode)
	}
	as := "a number"
	switch v.(type) {
	case nil, string:
		return ""
	case bool:
		as = "a boolean"
	}
	if fmt.Sprint(v) == written || !slices.ContainsFunc(freeTexts, func(p string) bool { return matches(p, path) }) {
		return ""
	}
	return fmt.Sprintf("YAML reads the value of %s as %s, which changes its text: put quotes around the value", path[len(path)-1], as)
}

// usualModeRE matches the digits of a mode in which each class has no access, or can read.
var usualModeRE = regexp.MustCompile(`^[1-7]?([4-7])([04-7])([04-7])$`)

// looksOctal reports whether the decimal digits of a number are a usual mode, like 440. That is false for the numbers
// that tools print for usual modes, like 288 for 0440.
func looksOctal(mode int) bool {
	m := usualModeRE.FindStringSubmatch(strconv.Itoa(mode))
	if m == nil {
		return false
	}
	owner, group, others := m[1][0], m[2][0], m[3][0]
	return group&^owner == 0 && others&^group == 0
}
