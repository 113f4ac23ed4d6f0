package reader

import (
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"strconv"
	"strings"

	"github.com/compose-spec/compose-go/v2/dotenv"
	"github.com/compose-spec/compose-go/v2/template"

	"github.com/shoalnet/shoal/internal/base/textfile"
)

// variables are those that a file can use.
type variables struct {
	shell map[string]string
	file  map[string]string   // of .env; the shell's go before them
	gaps  map[string][]Gap    // of the values in file
	below []map[string]string // further values, of which the first one counts
	// broken is the error of a .env that can't be parsed, and text is its content. 'docker stack' doesn't read
	// the file, so the error counts only if the stack needs a variable from it.
	broken error
	text   string
}

// lookup returns a variable's value, and whether it is set.
func (v *variables) lookup(name string) (string, bool) {
	if value, ok := v.shell[name]; ok {
		return value, true
	}
	value, ok := v.file[name]
	for i := 0; !ok && i < len(v.below); i++ {
		value, ok = v.below[i][name]
	}
	return value, ok
}

// onlyInFile reports whether .env sets a variable that the shell doesn't have.
func (v *variables) onlyInFile(name string) bool {
	_, shell := v.shell[name]
	_, set := v.lookup(name)
	return set && !shell
}

// unreadable returns an error if a variable may be in a .env that can't be parsed.
func (v *variables) unreadable(name string) error {
	if _, ok := v.lookup(name); !ok && v.broken != nil && strings.Contains(v.text, name) {
		return fmt.Errorf("$%s can't be read: %w", name, v.broken)
	}
	return nil
}

// withDotEnv returns v with the variables of the .env in a directory, if there is one.
func (r *reader) withDotEnv(v *variables, dir string) (*variables, error) {
	path := filepath.Join(dir, ".env")
	if fi, err := os.Stat(path); err != nil || fi.IsDir() {
		return v, nil
	}
	out, err := r.withFiles(v, []string{path})
	if err == nil || r.compose != nil || errors.As(err, new(tooMuch)) {
		return out, err
	}
	text, unread := r.readText(path)
	if unread != nil { // it may have any variable
		return nil, unread
	}
	r.warn("%v; the stack is read without this file", err)
	out = &variables{shell: v.shell, file: v.file, gaps: v.gaps, broken: err, text: text}
	return out, out.unreadable(profilesVariable)
}

// withFiles returns v with the variables of files in the format of .env. Those of v win, then the later files.
func (r *reader) withFiles(v *variables, paths []string) (*variables, error) {
	out := &variables{shell: v.shell, file: map[string]string{}, gaps: map[string][]Gap{}}
	for _, path := range paths {
		gaps, err := r.readDotEnv(path, v, out.file)
		if err != nil {
			return nil, err
		}
		maps.Copy(out.gaps, gaps)
	}
	for name, value := range v.file {
		out.file[name], out.gaps[name] = value, v.gaps[name]
	}
	return out, nil
}

// readDotEnv adds the variables of a file in the format of .env to values, and returns their gaps.
func (r *reader) readDotEnv(path string, v *variables, values map[string]string) (map[string][]Gap, error) {
	text, err := r.readText(path)
	if err != nil {
		return nil, err
	}
	over := r.budget.scan(text)
	if over == nil {
		// The parser misreads a name without a value in a last line that has no end.
		err = dotenv.ParseWithFormat(strings.NewReader(text+"\n"), path, values, func(name string) (string, bool) {
			value, ok := v.lookup(name)
			if !ok {
				value, ok = values[name]
			}
			if over = r.budget.spend(len(value), 0); over != nil {
				return "", true
			}
			return value, ok
		}, dotenv.DotEnv)
	}
	if over != nil {
		return nil, fmt.Errorf("%s: %w", path, over)
	}
	if err != nil {
		return nil, wrongDotEnv(path, text, err)
	}
	return v.gapsOfFile(path, text, values), nil
}

// wrongDotEnv returns an error of the parser of .env without the line's text, which can be a password.
func wrongDotEnv(path, text string, err error) error {
	var required *template.MissingRequiredError
	if errors.As(err, &required) {
		return fmt.Errorf("%s: %w", path, *required)
	}
	if m := lineRE.FindStringSubmatch(err.Error()); m != nil {
		line, _ := strconv.Atoi(m[1])
		return fmt.Errorf("%s:%d: the line is not NAME=VALUE, or a quote above is not closed: correct it", path,
			min(line, 1+strings.Count(strings.TrimRight(text, "\n"), "\n")))
	}
	return fmt.Errorf("%s: a value has an invalid variable: write ${NAME}, or put single quotes around the value", path)
}

// readText returns the text of a file with variables or labels, and counts it.
func (r *reader) readText(path string) (string, error) {
	b, err := ReadFile(path)
	if err != nil {
		return "", err
	}
	if err := r.budget.spend(len(b), 1); err != nil {
		return "", fmt.Errorf("%s: %w", path, err)
	}
	text := textfile.Decode(b)
	return text, textfile.CheckEntries(path, text)
}
