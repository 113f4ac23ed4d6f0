// Package reader turns stack files into one model.
//
// The reference is the loader of 'docker stack'. It reads all keys that have an effect there, for every file. This
// package adds what that loader lacks: limits, lines in errors, .env, and the keys and forms of the Compose
// specification, such as include, extends and profiles. Variables and merges follow Compose, because Docker's loader
// drops parts of some lines.
//
// Each document of a file becomes a layer (expand.go), gets its long forms (forms.go), and takes in the files that
// it names (include.go). The layers are merged (merge.go), and the result is bound to types (bind.go).
package reader

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"path/filepath"
	"slices"

	"github.com/compose-spec/compose-go/v2/types"

	"github.com/shoalnet/shoal/internal/base/conceal"
)

// Options say what to read.
type Options struct {
	Files []string // paths; "-" is Stdin
	Stdin io.Reader
	Env   map[string]string        // the shell's variables
	Raw   bool                     // leave variables as they are written
	Only  func(path []string) bool // selects the keys; nil: all
	// Compose, unless it is nil, applies the rules of Compose to all files. Files may then be empty.
	Compose *Compose
	// Rewrite changes the merged model before it is bound to types, and returns warnings. deployed reports whether
	// the chosen profiles include a service.
	Rewrite func(model map[string]any, sources Sources, deployed func(service map[string]any) bool) ([]string, error)
}

// Stack is what stack files say together.
type Stack struct {
	Model    map[string]any // in long forms, with absolute paths
	Project  *types.Project // the model in types; nil if it was read raw
	Sources  Sources
	Notes    []Note
	Warnings []string

	Gaps      []Gap
	Ambiguous map[string]Ambiguity // by NAME=VALUE
	Relative  map[string]bool      // the sources of bind mounts that are written as relative paths
	Hider     conceal.Hider        // for the variables that the files use
}

// reader has the state of one call of Read.
type reader struct {
	ctx     context.Context
	raw     bool
	compose *Compose
	selects func(path []string) bool
	keys    Keys
	dir     string     // of the first file; relative paths in all named files start here
	vars    *variables // of the named files

	budget    budget
	opened    int // files that are included or extended
	documents int // after the first of each file
	bases     map[extendedKey]*layer
	sources   Sources
	gaps      []Gap
	ambiguous map[string]Ambiguity
	relative  map[string]bool
	used      map[string]string // the values of the variables that were looked up
	warnings  []string
	warned    map[string]bool
}

// Read reads stack files. An error names the file and the line.
func Read(ctx context.Context, o Options, keys Keys) (*Stack, error) {
	if len(o.Files) == 0 && o.Compose == nil {
		return nil, errors.New("no stack file: name one with -c, or - for standard input")
	}
	r := &reader{ctx: ctx, raw: o.Raw, selects: o.Only, keys: keys, bases: map[extendedKey]*layer{}, compose: o.Compose,
		warned: map[string]bool{}, ambiguous: map[string]Ambiguity{}, relative: map[string]bool{}, used: map[string]string{}}
	out, err := r.read(o)
	// A value that a file spells out is no secret, and may be a name as well, like postgres.
	maps.DeleteFunc(r.used, func(name, value string) bool {
		return !conceal.IsSecret(name) || slices.ContainsFunc(r.sources, func(s *source) bool { return bytes.Contains(s.text, []byte(value)) })
	})
	hider := conceal.NewHider(r.used)
	if err != nil {
		return nil, hider.Error(err)
	}
	out.Hider = hider
	return out, nil
}

func (r *reader) read(o Options) (*Stack, error) {
	keys := r.keys
	layers, err := r.loadNamed(o)
	// A key of an old format fails validation too, but its refusal says what to use instead.
	if refusal := r.sources.refusal(keys.Refused); refusal != nil {
		return nil, refusal
	}
	if err != nil {
		return nil, err
	}
	out := &Stack{Sources: r.sources, Notes: r.sources.notes(keys), Ambiguous: r.ambiguous, Relative: r.relative}
	if out.Model, err = r.merge(layers); err != nil {
		return nil, err
	}
	if o.Raw {
		out.Warnings = r.warnings
		return out, nil
	}
	warnings, err := o.Rewrite(out.Model, r.sources, func(s map[string]any) bool { return r.enabled(listOf(s["profiles"])) })
	if err != nil {
		return nil, err
	}
	if unset := unsetNames(r.gaps); len(unset) > 0 {
		r.warn("not set, so empty: %s", names(unset))
	}
	out.Project, err = r.bind(out.Model)
	if err != nil {
		return nil, err
	}
	out.Warnings, out.Gaps = append(r.warnings, warnings...), r.gaps
	return out, nil
}

// loadNamed returns the layers of the files that the user names.
func (r *reader) loadNamed(o Options) (layers []*layer, err error) {
	vars := &variables{shell: o.Env}
	if r.compose != nil {
		vars, o.Files, err = r.findProject(vars, o.Files)
		if err != nil {
			return nil, err
		}
	}
	var paths []string
	for _, name := range o.Files {
		s, path, err := o.read(name)
		if err != nil {
			return nil, err
		}
		s.named = true
		r.sources, paths = append(r.sources, s), append(paths, path)
	}
	r.dir = filepath.Dir(paths[0])
	r.vars, err = r.withProjectEnv(vars, r.dir)
	if err != nil {
		return nil, err
	}
	if r.compose != nil {
		r.nameProject()
	}
	for i, s := range slices.Clone(r.sources) {
		more, err := r.load(s, r.vars, r.dir, paths[i:i+1])
		if err != nil {
			return nil, err
		}
		layers = append(layers, more...)
	}
	return layers, nil
}

// read parses a file that the user names, and returns it with its absolute path.
func (o Options) read(name string) (s *source, path string, err error) {
	var b []byte
	switch {
	case name != "-":
		b, err = ReadFile(name)
	case o.Stdin == nil:
		err = errors.New("standard input is not available")
	default:
		name = "stdin"
		b, err = readAll(name, o.Stdin)
	}
	if err != nil {
		return nil, "", err
	}
	if path, err = filepath.Abs(name); err != nil {
		return nil, "", err
	}
	s, err = parseSource(name, b)
	return s, path, err
}

// load returns the layers of a file, with the services that they extend and the files that they include.
// Relative paths start at dir. via has the file's own path, after those of the files that include it.
func (r *reader) load(s *source, vars *variables, dir string, via []string) ([]*layer, error) {
	if err := r.ctx.Err(); err != nil {
		return nil, err
	}
	layers, err := r.layers(s, vars)
	if err != nil {
		return nil, err
	}
	for _, l := range layers {
		if err := r.longForms(l, dir); err != nil {
			return nil, err
		}
		for name := range objects(l.model, "services") {
			if err := r.extend(l, name, dir, nil); err != nil {
				return nil, err
			}
		}
		for name, service := range objects(l.model, "services") {
			if err := r.environment(l, name, service); err != nil {
				return nil, err
			}
		}
		if err := r.include(l, dir, via); err != nil {
			return nil, err
		}
	}
	return layers, nil
}

// warn adds a warning, unless the stack has the same one already.
func (r *reader) warn(format string, args ...any) {
	if text := fmt.Sprintf(format, args...); !r.warned[text] {
		r.warned[text] = true
		r.warnings = append(r.warnings, text)
	}
}
