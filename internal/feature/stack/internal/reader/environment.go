package reader

import (
	"cmp"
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

// inherit gives the variables without a value the one from the shell or from .env.
func (r *reader) inherit(l *layer, env map[string]any, place string) error {
	for _, name := range slices.Sorted(maps.Keys(env)) {
		if r.raw || env[name] != nil {
			continue
		}
		value, ok, err := r.passOn(l, name, place)
		if err != nil {
			return err
		}
		if ok {
			env[name] = value
		}
	}
	return nil
}

// passOn returns the value for a service's variable that has only a name, and whether there is one.
func (r *reader) passOn(l *layer, name, place string) (value string, ok bool, _ error) {
	value, ok = l.vars.lookup(name)
	if err := cmp.Or(l.vars.unreadable(name), r.budget.spend(len(value), 0)); err != nil {
		return "", false, fmt.Errorf("%s: %w", place, err)
	}
	if !ok {
		r.gaps = append(r.gaps, Gap{Variable: name, Place: place, Text: name})
		return "", false, nil
	}
	for _, g := range l.vars.gapsIn("${" + name + "}") {
		g.Text = name + "=" + value
		r.gaps = append(r.gaps, g)
	}
	return value, true, nil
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
		maps.Copy(env, mapAt(s, "environment"))
		s["environment"] = env
	}
	labels := map[string]string{}
	for _, file := range listOf(s["label_file"]) {
		if _, err := r.readDotEnv(fmt.Sprint(file), &variables{}, labels); err != nil {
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
	var failed error
	lines, err := kvfile.ParseFromReader(strings.NewReader(text), func(name string) (string, bool) {
		value, ok, err := r.passOn(l, name, path)
		failed = cmp.Or(failed, err)
		return value, ok
	})
	if split := textfile.SplitValue(path, text); err != nil && split != nil && !raw {
		return fmt.Errorf("%w: move the variable to the key environment, or add --compose", split)
	}
	if err != nil {
		return wrongEnvFile(path, text)
	}
	if failed != nil {
		return failed
	}
	if err := r.budget.spend(0, len(lines)); err != nil {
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

// wrongEnvFile returns the error for an env_file that can't be parsed. That of the parser quotes the line, which can be a password.
func wrongEnvFile(path, text string) error {
	n := slices.IndexFunc(strings.Split(text, "\n"), func(line string) bool {
		_, err := kvfile.ParseFromReader(strings.NewReader(line), nil)
		return err != nil
	})
	return fmt.Errorf("%s:%d: the line is not NAME=VALUE, or is too long: write a name without spaces and without export, "+
		"or add --compose", path, n+1)
}
