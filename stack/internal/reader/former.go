package reader

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/compose-spec/compose-go/v2/loader"
	"github.com/compose-spec/compose-go/v2/template"
	"github.com/compose-spec/compose-go/v2/types"
	"github.com/docker/cli/pkg/kvfile"
)

// Former returns the stack as Shoal read it up to commit 8c66c49: with Compose's loader alone. It serves to recognise
// the stacks that those versions deployed, so it has their faults too. It fails if they refused the files.
//
// The result's Model has only the extra hosts and the CPUs, which the types of Compose don't keep exactly.
func (s *Stack) Former(ctx context.Context) (*Stack, error) {
	r := &reader{ctx: ctx, dir: s.dir, vars: s.vars}
	details := types.ConfigDetails{WorkingDir: r.dir, Environment: types.Mapping{}}
	maps.Copy(details.Environment, r.vars.file)
	maps.Copy(details.Environment, r.vars.shell)
	for _, src := range s.Sources.formerFiles() {
		for _, doc := range slices.Concat(src.docs, src.unread) { // Compose's loader has no limits of its own
			e, err := r.expand(layer{source: src, vars: r.vars}, doc)
			if errors.As(err, new(tooMuch)) {
				return nil, err
			}
			r.budget = e.budget
		}
		details.ConfigFiles = append(details.ConfigFiles, types.ConfigFile{Filename: src.name, Content: src.withoutVersion()})
	}
	out := &Stack{Sources: s.Sources, Model: map[string]any{}}
	err := guarded(func() (err error) {
		out.Project, err = loader.LoadWithContext(ctx, details, r.formerOptions)
		return err
	})
	if err != nil {
		return nil, err
	}
	for name, service := range out.Project.Services {
		if service.Environment, err = r.formerEnvironment(service); err != nil {
			return nil, err
		}
		out.Project.Services[name] = service
		keepExactly(madeAt(out.Model, "services", name), service)
	}
	return out, nil
}

// HasOthers reports whether a file is included or extended.
func (ss Sources) HasOthers() bool {
	return slices.ContainsFunc(ss, func(s *source) bool { return !s.named })
}

// formerFiles returns the files that the former versions loaded. By mistake, files that are included or extended
// took the places of the named ones.
func (ss Sources) formerFiles() Sources {
	var others, named Sources
	for _, s := range slices.Backward(ss) {
		if s.named {
			named = slices.Insert(named, 0, s)
		} else if !slices.ContainsFunc(others, func(o *source) bool { return o.name == s.name }) {
			others = append(others, s)
		}
	}
	return append(others, named...)[:len(named)]
}

func (r *reader) formerOptions(o *loader.Options) {
	o.SetProjectName(projectName, true)
	o.SkipNormalization, o.SkipConsistencyCheck, o.SkipDefaultValues, o.SkipResolveEnvironment = true, true, true, true
	o.Profiles = r.profiles()
	o.Interpolate.Substitute = func(text string, lookup template.Mapping) (string, error) {
		return template.SubstituteWithOptions(text, lookup, template.WithoutLogging)
	}
}

// withoutVersion returns the text with another name for the key version, of which Compose's loader warns.
func (s *source) withoutVersion() []byte {
	lines := bytes.SplitAfter(s.text, []byte("\n"))
	for _, doc := range slices.Concat(s.docs, s.unread) {
		if f, ok := s.mapping(doc).byName["version"]; ok && f.key.Line >= 1 && f.key.Line <= len(lines) {
			line := lines[f.key.Line-1]
			at := min(max(f.key.Column-1, 0), len(line))
			lines[f.key.Line-1] = slices.Concat(line[:at], bytes.Replace(line[at:], []byte("version"), []byte("x-old-version"), 1))
		}
	}
	return bytes.Join(lines, nil)
}

// formerEnvironment returns the variables of a service's env_file, and above them those of its environment.
func (r *reader) formerEnvironment(s types.ServiceConfig) (types.MappingWithEquals, error) {
	out := types.MappingWithEquals{}
	for _, file := range s.EnvFiles {
		text, err := r.readText(file.Path)
		if errors.Is(err, fs.ErrNotExist) && !file.Required {
			continue
		}
		if err != nil {
			return nil, err
		}
		lines, err := kvfile.ParseFromReader(strings.NewReader(text), r.vars.lookup)
		if err != nil {
			return nil, fmt.Errorf("%s: %w", file.Path, err)
		}
		for _, line := range lines {
			name, value, _ := strings.Cut(line, "=")
			out[name] = &value
		}
	}
	maps.Copy(out, s.Environment)
	for name, v := range out {
		if value, ok := r.vars.lookup(name); ok && (v == nil || *v == "" && !r.vars.onlyInFile(name)) {
			out[name] = &value
		}
	}
	return out, nil
}

// keepExactly writes a service's extra hosts and CPUs into its model.
func keepExactly(model map[string]any, s types.ServiceConfig) {
	model["extra_hosts"] = anyList(s.ExtraHosts.AsList(":"))
	if s.Deploy == nil {
		return
	}
	for key, r := range map[string]*types.Resource{"limits": s.Deploy.Resources.Limits, "reservations": s.Deploy.Resources.Reservations} {
		if r != nil {
			madeAt(model, "deploy", "resources", key)["cpus"] = strconv.FormatFloat(float64(r.NanoCPUs), 'g', -1, 32)
		}
	}
}
