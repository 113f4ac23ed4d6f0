package stack

import (
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/shoalnet/shoal/spec"
	"github.com/shoalnet/shoal/stack/internal/reader"
)

// report returns an error with a line for each cause of shifts. If the user accepts them, the lines are warnings.
func (r *readings) report(shifts []shift) error {
	type cause struct {
		object
		place, advice string
	}
	var causes []cause
	effects := map[cause][]string{}
	for i, s := range shifts {
		if i > 0 && s.field != "" && s.item != "" && shifts[i-1].object == s.object && shifts[i-1].fact == (fact{key: s.key, item: s.item}) {
			shifts[i].fact = shifts[i-1].fact
			continue // a detail of a mount or a network that changes as a whole
		}
		c := cause{object: s.object}
		if c.place, c.advice = r.explain(s); effects[c] == nil {
			causes = append(causes, c)
		}
		effects[c] = append(effects[c], s.effect())
	}
	var errs []error
	for _, c := range causes {
		line := fmt.Sprintf("%s: %s %s: %s", c.place, c.kind, c.name, spec.Few(effects[c]))
		if r.settings.NewMeaning {
			r.Warnings = append(r.Warnings, line)
		} else {
			errs = append(errs, fmt.Errorf("%s: %s", line, c.advice))
		}
	}
	if len(errs) == 0 {
		return nil
	}
	return errors.Join(append(errs, fmt.Errorf("nothing was changed, because stack %s runs as earlier versions of Shoal read "+
		"these lines: edit them to keep what runs, or add --new-meaning to accept the changes", r.objects.Stack))...)
}

// privateKeys can have passwords in their values, so messages don't show these.
var privateKeys = []string{"environment", "labels", "deploy.labels", "command", "entrypoint", "healthcheck.test", "logging", "data"}

// effect says what a shift changes.
func (s shift) effect() string {
	what := strings.TrimSpace(s.key + " " + s.item)
	if one, ok := map[string]string{"environment": "variable", "ports": "port", "networks": "network", "secrets": "secret",
		"configs": "config"}[s.key]; ok {
		what = one + " " + strings.TrimPrefix(s.item, "0:")
	}
	switch {
	case s.key == "":
		return "the files no longer have it"
	case s.key == "volumes" && s.field != "":
		return "the options or labels of the mount at " + s.item + " change"
	case s.key == "volumes":
		what = "the mount at " + s.item
	case s.item != "":
		what = strings.TrimSpace(what + " " + s.field)
	case strings.Count(strings.TrimPrefix(s.field, "task."), ".") > 0:
		what += " " + s.field[strings.LastIndex(s.field, ".")+1:]
	}
	switch {
	case s.to == noValue:
		return what + " loses its value"
	case s.to == "":
		return what + " is dropped"
	case s.from == "" && (s.item != "" || slices.Contains(privateKeys, s.key)):
		return what + " is added"
	case s.from == "":
		return what + " becomes " + s.to
	case slices.Contains(privateKeys, s.key):
		return what + " gets another value"
	}
	return fmt.Sprintf("%s changes from %s to %s", what, s.from, s.to)
}

// explain returns the lines that cause a shift, and how to keep their former meaning.
func (r *readings) explain(s shift) (place, advice string) {
	f := r.objects.file
	service := strings.TrimPrefix(s.name, r.objects.Stack+"_")
	use, definition := r.origins(s, service)
	places := func(o reader.Origin) string {
		if len(o.Places) == 0 {
			return f.sources.Place("services", service)
		}
		return strings.Join(slices.Compact(o.Places), ", ")
	}
	asCompose := fmt.Sprintf(", or add 'name: %s' at the top of the file, which is then read as in Compose", strings.ToLower(r.objects.Stack))
	for _, o := range []reader.Origin{use, definition} {
		switch {
		case o.Unread:
			return places(o), "documents after --- are no longer read: put each into a file of its own" + asCompose
		case o.Variable:
			return places(o), o.Surprise + asCompose
		case o.Surprise != "":
			return places(o), o.Surprise
		}
	}
	_, inDotEnv := f.Project.Environment[s.item]
	switch last := s.key[strings.LastIndex(s.key, ".")+1:]; {
	case s.key == "environment" && inDotEnv && (s.to == noValue || s.to == ""):
		return places(use), fmt.Sprintf("a name without a value no longer gets it from .env: write %s=${%[1]s} under environment", s.item)
	case len(definition.Places) > 1 && !strings.HasPrefix(s.field, "alias ") && !(len(use.Places) > 1 && s.to == ""):
		return places(definition), "a later definition now replaces the earlier one as a whole: repeat the earlier keys in the last file"
	case s.key == "ports" && s.to == "":
		return places(use), "merged files now keep one port for each published number: list all ports in the last file, " +
			"after 'ports: !override'"
	case s.key == "environment" && len(use.Places) > 1:
		return places(use), "a later file's env_file now overrides an earlier file's environment: " +
			"set the variable under environment in the last file"
	case len(use.Places) > 1:
		return places(use), fmt.Sprintf("files are now merged as in 'docker stack': write the whole value in the last file, "+
			"after '%s: !override'", last)
	case f.sources.HasOthers():
		return places(use), "earlier versions deployed an included or extended file in place of the named one, with paths " +
			"from the named one's directory: write the value that 'shoal svc inspect' shows"
	case s.key == "command" || s.key == "entrypoint":
		return places(use), "a command is now split as in 'docker stack', and no longer cut off at | ; & < or >: " +
			"write it as a list of the words to run"
	case s.kind != "service":
		return places(definition), "write the value that it has now"
	case s.key == "":
		return places(use), "add it to a file that you name with -c, or remove it with 'shoal svc rm'"
	}
	return places(use), "write the value that 'shoal svc inspect' shows"
}

// origins returns the origin of a shift's key in the service, and that of the top-level object which the key names.
func (r *readings) origins(s shift, service string) (use, definition reader.Origin) {
	sources, item := r.objects.file.sources, s.item
	if s.kind != "service" {
		return use, sources.Origin("", s.kind+"s", r.keyOf(s.kind+"s", s.name, service))
	}
	switch s.key {
	case "volumes", "networks", "secrets", "configs":
		key := r.keyOf(s.key, s.item, service)
		if definition = sources.Origin("", s.key, key); s.key != "volumes" {
			item = key
		}
	case "ports":
		item, _, _ = strings.Cut(strings.TrimPrefix(item, "0:"), "/")
	}
	use = sources.Origin(item, slices.DeleteFunc(append([]string{"services", service}, strings.Split(s.key, ".")...),
		func(key string) bool { return key == "" })...)
	if other := map[string]string{"environment": "env_file", "labels": "label_file", "deploy.restart_policy": "restart"}[s.key]; other != "" {
		use.Places = append(use.Places, sources.Origin("", "services", service, other).Places...)
	}
	return use, definition
}

// keyOf returns the key of a top-level object in either reading, by its name in the cluster. A volume is named by its
// target in a service.
func (r *readings) keyOf(section, name, service string) string {
	for _, f := range []*File{r.objects.file, r.former.file} {
		p, keys := f.Project, map[string]string{}
		add := func(key, name string, external bool) { keys[scoped(r.objects.Stack, key, name, external)] = key }
		switch section {
		case "volumes":
			for _, v := range p.Services[service].Volumes {
				keys[spec.Mount{Target: v.Target}.Path()] = v.Source
			}
		case "networks":
			for key, o := range p.Networks {
				add(key, o.Name, bool(o.External))
			}
		case "secrets":
			for key, o := range p.Secrets {
				add(key, o.Name, bool(o.External))
			}
		case "configs":
			for key, o := range p.Configs {
				add(key, o.Name, bool(o.External))
			}
		}
		if key, ok := keys[name]; ok {
			return key
		}
	}
	return ""
}
