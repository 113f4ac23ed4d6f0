package reader

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"path/filepath"
	"reflect"
	"slices"
	"strings"

	"github.com/compose-spec/compose-go/v2/override"
)

// open parses a file that another file includes or extends at a place.
func (r *reader) open(path, place string) (*source, error) {
	if r.opened++; r.opened > MaxFiles {
		return nil, fmt.Errorf("%s: more than %d files are extended or included: join some of them", place, MaxFiles)
	}
	b, err := ReadFile(path)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, fmt.Errorf("%s: %s does not exist", place, path)
	}
	if err == nil {
		err = r.budget.spend(len(b), 0)
	}
	if err != nil {
		return nil, fmt.Errorf("%s: %w", place, err)
	}
	s, err := parseSource(path, b)
	if err != nil {
		return nil, err
	}
	r.sources = slices.Insert(r.sources, 0, s)
	return s, nil
}

// include adds the objects of the files that a layer includes. via has the files that led to the layer.
func (r *reader) include(l *layer, dir string, via []string) error {
	all := map[string]any{}
	for _, item := range listOf(l.model["include"]) {
		paths := listOf(item)
		if mapAt(item) != nil {
			paths = listOf(Get(item, "path"))
		}
		if len(paths) == 0 {
			return fmt.Errorf("%s: include has an entry without a path: name a file", l.place("include"))
		}
		place := l.place("include", fmt.Sprint(paths[0]))
		base := filepath.Dir(r.abs(dir, fmt.Sprint(paths[0])))
		if d := textAt(item, "project_directory"); d != "" {
			base = r.abs(dir, d)
		}
		vars, err := r.includedVariables(l.vars, listOf(Get(item, "env_file")), dir, base)
		if err != nil {
			return fmt.Errorf("%s: %w", place, err)
		}
		var layers []*layer
		for _, p := range paths {
			path := r.abs(dir, fmt.Sprint(p))
			if slices.Contains(via, path) {
				return fmt.Errorf("%s: the files include each other (%s -> %s): remove one entry",
					place, strings.Join(via, " -> "), path)
			}
			s, err := r.open(path, place)
			if err != nil {
				return err
			}
			more, err := r.load(s, vars, base, append(slices.Clip(via), path))
			if err != nil {
				return err
			}
			layers = append(layers, more...)
		}
		model := layers[0].model
		if len(layers) > 1 {
			if model, err = r.merge(layers); err != nil {
				return err
			}
		}
		if err := adopt(all, model); err != nil {
			return fmt.Errorf("%s: %w", place, err)
		}
	}
	delete(l.model, "include")
	return r.overrideIncluded(l, all)
}

// overrideIncluded adds included objects to a layer. Its own definition of one changes that, as a later file does in Compose.
func (r *reader) overrideIncluded(l *layer, included map[string]any) error {
	earlier, later := *l, *l
	earlier.model, later.model = map[string]any{}, map[string]any{}
	for _, section := range sections {
		for name, v := range mapAt(included, section) {
			if own, ok := mapAt(l.model, section)[name]; ok && !same(own, v) {
				madeAt(earlier.model, section)[name], madeAt(later.model, section)[name] = v, own
			}
			madeAt(l.model, section)[name] = v
		}
	}
	if len(earlier.model) == 0 {
		return nil
	}
	merged, err := r.mergedByCompose([]*layer{&earlier, &later})
	if err != nil {
		return err
	}
	for _, section := range sections {
		for name, v := range mapAt(merged.model, section) {
			madeAt(l.model, section)[name] = v
		}
	}
	return nil
}

// includedVariables returns the variables of an included file: those of the including file, then those of the
// entry's env_file, or else of the .env in the directory base.
func (r *reader) includedVariables(v *variables, files []any, dir, base string) (*variables, error) {
	if len(files) == 0 && base == r.dir {
		return v, nil
	}
	if len(files) == 0 {
		return r.withDotEnv(v, base)
	}
	var paths []string
	for _, f := range files {
		paths = append(paths, r.abs(dir, fmt.Sprint(f)))
	}
	return r.withFiles(v, paths)
}

// adopt adds the objects of an included model to another model.
func adopt(model, included map[string]any) error {
	for _, section := range sections {
		from := mapAt(included, section)
		for _, name := range slices.Sorted(maps.Keys(from)) {
			to := madeAt(model, section)
			if own, ok := to[name]; ok && !same(own, from[name]) {
				return fmt.Errorf("%s.%s is defined differently in two included files: "+
					"rename one, or list both under one path", section, name)
			}
			to[name] = from[name]
		}
	}
	return nil
}

// same reports whether two definitions are equal. No value equals an empty mapping.
func same(a, b any) bool { return len(mapAt(a))+len(mapAt(b)) == 0 || reflect.DeepEqual(a, b) }

// extend merges the service that a service extends into it, by the rules of Compose. via has the services that
// led to it.
func (r *reader) extend(l *layer, name, dir string, via []string) error {
	s := mapAt(l.model, "services", name)
	ref := s["extends"]
	if ref == nil {
		return nil
	}
	place := l.place("services", name, "extends") + ": service " + name
	self := l.name + ": " + name
	if slices.Contains(via, self) || len(via) > MaxDepth {
		return fmt.Errorf("%s: it extends itself, or a chain of more than %d services: remove an extends", place, MaxDepth)
	}
	from, other := l, cmp.Or(textAt(ref), textAt(ref, "service"))
	if file := textAt(ref, "file"); file != "" {
		path := r.abs(dir, file)
		var err error
		if from, err = r.extended(path, l.vars, place); err != nil {
			return err
		}
		dir = filepath.Dir(path)
	}
	if mapAt(from.model, "services", other) == nil {
		return fmt.Errorf("%s: it extends the service %s, which %s doesn't have", place, other, from.name)
	}
	if from.only != nil {
		from.only[other] = true
	}
	if err := r.extend(from, other, dir, append(via, self)); err != nil {
		return err
	}
	r.inheritGaps(l, name, from, other)
	base := Get(from.model, "services", other)
	if err := r.budget.spendOn(base); err != nil {
		return fmt.Errorf("%s: %w", place, err)
	}
	model := map[string]any{"services": map[string]any{name: clone(base)}}
	l.clear(model)
	delete(s, "extends")
	err := guarded(func() (err error) {
		madeAt(model, "services")[name], err = override.ExtendService(madeAt(model, "services", name), s)
		return err
	})
	if err != nil {
		return fmt.Errorf("%s: it can't extend %s: %w", place, other, err)
	}
	mapAt(l.model, "services")[name] = Get(unique(model), "services", name)
	return nil
}

// extendedKey names a file that is extended. Its values depend on the variables.
type extendedKey struct {
	path string
	vars *variables
}

// extended returns the services of a file that another file extends at a place.
func (r *reader) extended(path string, vars *variables, place string) (*layer, error) {
	if l := r.bases[extendedKey{path, vars}]; l != nil {
		return l, nil
	}
	s, err := r.open(path, place)
	if err != nil {
		return nil, err
	}
	s.only = map[string]bool{}
	layers, err := r.layers(s, vars)
	if err != nil {
		return nil, err
	}
	l := layers[0]
	for _, later := range layers[1:] {
		later.clear(l.model)
		err := guarded(func() (err error) { l.model, err = override.Merge(l.model, later.model); return err })
		if err != nil {
			return nil, Sources{s}.Located(err)
		}
	}
	r.bases[extendedKey{path, vars}] = l
	return l, r.longForms(l, filepath.Dir(path))
}

// clear removes the keys that a layer marks with !reset or !override from an earlier model.
func (l *layer) clear(model map[string]any) {
	for _, path := range l.cleared {
		above, key := path[:len(path)-1], path[len(path)-1]
		if list, ok := Get(model, above...).([]any); ok { // NAME=VALUE, or names of networks
			madeAt(model, above[:len(above)-1]...)[above[len(above)-1]] = slices.DeleteFunc(list, func(item any) bool {
				name, _, _ := strings.Cut(textAt(item), "=")
				return name == key
			})
		}
		delete(mapAt(model, above...), key)
	}
}
