package reader

import (
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"go.yaml.in/yaml/v3"
)

// freeTexts are the keys whose values are text, but may be written as numbers or booleans.
var freeTexts = []string{
	"services.*.environment.*", "services.*.deploy.labels.*", "services.*.logging.options.*", "services.*.sysctls.*",
	"*.*.labels.*", "*.*.driver_opts.*",
}

// asWritten returns the value that the author of a node meant, if YAML reads another one. A text keeps its digits, as
// in 0123 and 1.10, and a mode like 440 is octal.
func (e *expansion) asWritten(n *yaml.Node, v any, path []string) any {
	free := func() bool { return slices.ContainsFunc(freeTexts, func(p string) bool { return matches(p, path) }) }
	switch read := v.(type) {
	case nil:
		return v
	case string:
		e.noteOther(e.at(n), path, read, read)
		return v
	case bool: // a program that works with the file expects the spelling that Docker and Compose give it
		if strconv.FormatBool(read) != n.Value && free() {
			e.warnings = append(e.warnings, fmt.Sprintf("%s: YAML reads the value of %s as a boolean, which is in lower case: "+
				"put quotes around the value to keep its capitals", e.at(n), path[len(path)-1]))
		}
		return v
	case time.Time:
		e.noteOther(e.at(n), path, n.Value, read.String())
		return n.Value
	case int:
		if kindOf(path) == asMode && !strings.HasPrefix(n.Value, "0") {
			return meantMode(read)
		}
	}
	if read := fmt.Sprint(v); read != n.Value && free() {
		e.noteOther(e.at(n), path, n.Value, read)
		return n.Value
	}
	return v
}

// meantMode returns the permissions that a decimal number stands for.
func meantMode(mode int) int {
	if !looksOctal(mode) {
		return mode
	}
	octal, _ := strconv.ParseInt(strconv.Itoa(mode), 8, 32) // its digits are below 8
	return int(octal)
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
