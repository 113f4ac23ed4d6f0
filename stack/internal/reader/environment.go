package reader

import (
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"slices"
	"strings"

	"github.com/docker/cli/pkg/kvfile"

	"github.com/shoalnet/shoal/internal/base/textfile"
)

// environment rewrites a service's environment as a mapping, and fills in the values that it leaves out.
func (r *reader) environment(l *layer, name string, s map[string]any) error {
	if s["environment"] == nil {
		return nil
	}
	env := pairs(s["environment"])
	s["environment"] = env
	if _, ok := env[""]; ok {
		return fmt.Errorf("%s: service %s: a variable in environment has no name: write NAME=VALUE, "+
			"and set the variables that the entry uses", l.place("services", name, "environment", ""), name)
	}
	return r.inherit(l, env, l.place("services", name, "environment"))
}

// inherit gives the variables without a value, or with an empty one, the value from the shell, as Docker does.
// In a file that only Compose accepts, a variable without a value can also come from .env.
func (r *reader) inherit(l *layer, env map[string]any, place string) error {
	for _, name := range slices.Sorted(maps.Keys(env)) {
		if v := env[name]; r.raw || v != nil && (v != "" || r.compose != nil) {
			continue
		}
		value, ok := l.vars.lookup(name)
		switch {
		case !ok || l.vars.onlyInFile(name) && env[name] != nil:
		case l.vars.onlyInFile(name) && l.docker:
			r.warn("%s: %s has no value, as 'docker stack' doesn't read .env: write %[2]s=${%[2]s} to use the "+
				"value in .env", place, name)
		default:
			if err := r.budget.spend(len(value), 0); err != nil {
				return fmt.Errorf("%s: %w", place, err)
			}
			if env[name] != nil && value != "" {
				r.warn("%s: %s is empty, so it gets its value from the shell, as in 'docker stack': write '%[2]s: ${%[2]s}' "+
					"for that, or add --compose to keep it empty", place, name)
			}
			env[name] = value
		}
	}
	return nil
}

// readFiles moves the content of a service's env_file and label_file below its environment and its labels.
func (r *reader) readFiles(l *layer, name string, s map[string]any) error {
	place := func(key string) string { return r.sources.Place("services", name, key) }
	env := map[string]any{}
	for _, file := range listOf(s["env_file"]) {
		var err error
		if path, raw := textAt(file, "path"), textAt(file, "format") == "raw"; r.compose != nil && !raw {
			err = r.readComposeEnvFile(l, path, mapAt(s, "environment"), env)
		} else {
			err = r.readEnvFile(l, path, raw, env)
		}
		if err != nil && (Get(file, "required") != false || !errors.Is(err, fs.ErrNotExist)) {
			return fmt.Errorf("%s: service %s: env_file: %w", place("env_file"), name, err)
		}
	}
	if len(env) > 0 {
		if err := r.inherit(l, env, place("env_file")); err != nil {
			return err
		}
		maps.Copy(env, mapAt(s, "environment"))
		s["environment"] = env
	}
	labels := map[string]string{}
	for _, file := range listOf(s["label_file"]) {
		if err := r.readDotEnv(fmt.Sprint(file), &variables{}, labels); err != nil {
			return fmt.Errorf("%s: service %s: label_file: %w", place("label_file"), name, err)
		}
	}
	if len(labels) > 0 {
		all := map[string]any{}
		for k, v := range labels {
			all[k] = v
		}
		maps.Copy(all, pairs(s["labels"]))
		s["labels"] = all
	}
	delete(s, "env_file")
	delete(s, "label_file")
	return nil
}

// readEnvFile adds the variables of a file to env. As in 'docker stack', quotes and $ are part of a value.
// raw is set if the stack file asks for that.
func (r *reader) readEnvFile(l *layer, path string, raw bool, env map[string]any) error {
	text, err := r.readText(path)
	if err != nil {
		return err
	}
	text, converted := withLineFeeds(text)
	if converted {
		r.warn("%s: the lines end with carriage returns, which 'docker stack' reads as one line: "+
			"save the file with line feeds", path)
	}
	lines, err := kvfile.ParseFromReader(strings.NewReader(text), func(name string) (string, bool) {
		value, ok := l.vars.lookup(name)
		return value, ok && r.budget.spend(len(value), 0) == nil && (!l.docker || !l.vars.onlyInFile(name))
	})
	if split := textfile.SplitValue(path, text); err != nil && split != nil && !raw {
		return fmt.Errorf("%w: move the variable to the key environment, or add --compose", split)
	}
	if err == nil {
		err = r.budget.spend(0, len(lines))
	}
	if err != nil {
		return fmt.Errorf("%s: %w", path, err)
	}
	for _, line := range lines {
		name, value, _ := strings.Cut(line, "=")
		env[name] = value
	}
	if r.compose == nil && !raw {
		r.warnOfLiterals(path, text)
	}
	return nil
}
