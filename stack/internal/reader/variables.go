package reader

import (
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"strings"

	"github.com/compose-spec/compose-go/v2/dotenv"

	"github.com/shoalnet/shoal/internal/base/textfile"
)

// variables are those that a file can use.
type variables struct {
	shell map[string]string
	file  map[string]string // of .env; the shell's go before them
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
	return value, ok
}

// onlyInFile reports whether .env sets a variable that the shell doesn't have.
func (v *variables) onlyInFile(name string) bool {
	_, shell := v.shell[name]
	_, file := v.file[name]
	return file && !shell
}

// withDotEnv returns v with the variables of the .env in a directory, if there is one.
func (r *reader) withDotEnv(v *variables, dir string) (*variables, error) {
	path := filepath.Join(dir, ".env")
	if fi, err := os.Stat(path); err != nil || fi.IsDir() {
		return v, nil
	}
	out, err := r.withFiles(v, []string{path})
	if err == nil || errors.As(err, new(tooMuch)) {
		return out, err
	}
	r.warn("%v; the stack is read without this file", err)
	text, _ := ReadFile(path) // a file that can't be read has no names
	return &variables{shell: v.shell, file: v.file, broken: err, text: string(text)}, nil
}

// withFiles returns v with the variables of files in the format of .env. Those of v win, then the later files.
func (r *reader) withFiles(v *variables, paths []string) (*variables, error) {
	values := map[string]string{}
	for _, path := range paths {
		if err := r.readDotEnv(path, v, values); err != nil {
			return nil, err
		}
	}
	maps.Copy(values, v.file)
	return &variables{shell: v.shell, file: values}, nil
}

// readDotEnv adds the variables of a file in the format of .env to values.
func (r *reader) readDotEnv(path string, v *variables, values map[string]string) error {
	text, err := r.readText(path)
	if err != nil {
		return err
	}
	text, _ = withLineFeeds(text)
	over := r.budget.scan(text)
	if over == nil {
		err = dotenv.ParseWithFormat(strings.NewReader(text), path, values, func(name string) (string, bool) {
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
		return fmt.Errorf("%s: %w", path, over)
	}
	if err != nil {
		return fmt.Errorf("%s: %w", path, errors.Unwrap(err))
	}
	return nil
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
	return textfile.Decode(path, b)
}
