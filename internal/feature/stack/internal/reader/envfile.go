package reader

import (
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strings"

	"github.com/compose-spec/compose-go/v2/dotenv"
)

// readComposeEnvFile adds the variables of a file to env, as Compose does: without quotes and comments, and with
// variables replaced. own is the service's environment, which the file can use.
func (r *reader) readComposeEnvFile(l *layer, path string, own, env map[string]any) error {
	values, known := map[string]string{}, map[string]string{}
	for name, v := range env {
		values[name] = textAt(v)
	}
	for name, v := range own {
		if v != nil {
			known[name] = textAt(v)
		}
	}
	gaps, err := r.readDotEnv(path, &variables{shell: l.vars.shell, file: l.vars.file, below: []map[string]string{known}, gaps: l.vars.gaps}, values)
	if err != nil {
		return err
	}
	for _, name := range slices.Sorted(maps.Keys(gaps)) {
		r.gaps = append(r.gaps, gaps[name]...)
	}
	for name, value := range values {
		env[name] = value
	}
	return r.budget.spend(0, len(values))
}

// warnOfLiterals warns of the lines of an env_file whose values Compose reads differently. It shows no value, which
// can be a password.
func (r *reader) warnOfLiterals(path, text string) {
	var places, names []string
	for i, line := range strings.Split(text, "\n") {
		name, value, _ := strings.Cut(strings.TrimSuffix(strings.TrimLeft(line, " \t"), "\r"), "=")
		if value == "" || strings.HasPrefix(name, "#") {
			continue
		}
		if interpreted(name, value) {
			places, names = append(places, fmt.Sprintf("%s:%d", path, i+1)), append(names, name)
		}
	}
	if len(names) == 0 {
		return
	}
	for i := range places[1:] { // the path is long, and the same for all
		places[i+1] = strings.TrimPrefix(places[i+1], path+":")
	}
	r.warn("%s: the values of %s keep their quotes, comments, $ and outer spaces, as with 'docker stack', though Compose "+
		"interprets them: write the bare values, like NAME=value, or add --compose",
		strings.Join(places, ","), strings.Join(slices.Compact(names), ", "))
}

// interpreted reports whether Compose reads a line NAME=VALUE as something else than that value.
func interpreted(name, value string) bool {
	if strings.Contains(value, "$") { // the parser takes long for nested variables
		return interpretedRE.MatchString(value)
	}
	values, _ := dotenv.Parse(strings.NewReader(name + "=" + value)) // a line that Compose rejects has no value
	return values[name] != value
}

// interpretedRE finds quotes, comments and variables.
var interpretedRE = regexp.MustCompile(`^["']| #|\$[A-Za-z_{$]`)
