package stack

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/compose-spec/compose-go/v2/types"

	"github.com/shoalnet/shoal/internal/feature/stack/internal/reader"
	"github.com/shoalnet/shoal/spec"
)

// This file rewrites the keys of Compose into those of a stack. It works on the merged model, so [File.Config] shows
// the result.

// ErrNoProject is the error of [Load] with [Options.Compose] and without files, if the directory has no Compose file.
var ErrNoProject = reader.ErrNoProject

// project is the model of the files while it is rewritten.
type project struct {
	model    map[string]any
	services map[string]map[string]any
	sources  reader.Sources
	warnings []string
	clashes  map[link]linkClash
	compose  bool // see [Options.Compose]
}

// rewriter returns the function for [reader.Options.Rewrite].
func rewriter(compose bool) func(map[string]any, reader.Sources, func(map[string]any) bool) ([]string, error) {
	return func(model map[string]any, sources reader.Sources, deployed func(service map[string]any) bool) ([]string, error) {
		p := &project{model: model, services: map[string]map[string]any{}, sources: sources, compose: compose}
		for name, v := range mapping(model["services"]) {
			if s := mapping(v); deployed(s) {
				p.services[name] = s
			}
		}
		err := p.rewrite()
		return p.warnings, err
	}
}

// rewrite turns the model into that of a stack with the same meaning. Only a Compose project gets the defaults of Compose.
func (p *project) rewrite() error {
	var errs []error
	// All services get their networks first, because a link adds an alias to another service.
	names := slices.Sorted(maps.Keys(p.services))
	for _, name := range names {
		errs = append(errs, p.networkMode(name, p.services[name]))
	}
	p.clashes = p.linkClashes()
	for _, step := range []func(name string, s map[string]any) error{p.names, p.limits, p.pullPolicy, p.sandbox} {
		for _, name := range names {
			errs = append(errs, step(name, p.services[name]))
		}
	}
	p.portAddresses()
	if p.compose {
		p.restarts()
		p.bridges()
		p.dropUnused()
	}
	return errors.Join(errs...)
}

// mapping returns a value of a model as a mapping, or nil.
func mapping(v any) map[string]any {
	m, _ := v.(map[string]any)
	return m
}

// items returns a value of a model as a list, or nil.
func items(v any) []any {
	list, _ := v.([]any)
	return list
}

// below returns the mapping at a path of keys. It adds the mappings that are missing.
func below(m map[string]any, path ...string) map[string]any {
	for _, key := range path {
		if mapping(m[key]) == nil {
			m[key] = map[string]any{}
		}
		m = mapping(m[key])
	}
	return m
}

// about returns a message about a key of a service, with its file and line.
func (p *project) about(name, key, format string, args ...any) string {
	return fmt.Sprintf("%s: service %s: %s", p.sources.Place("services", name, key), name, fmt.Sprintf(format, args...))
}

// engineConditions are the words of restart, which Compose also accepts as the condition of a restart_policy.
var engineConditions = map[string]string{
	types.RestartPolicyNo: spec.RestartNone, types.RestartPolicyAlways: spec.RestartAny,
	types.RestartPolicyUnlessStopped: spec.RestartAny,
}

// restarts gives the services without a restart policy that of Compose, which is none. If another service waits for
// such a service to complete, it becomes a job.
func (p *project) restarts() {
	awaited := map[string]bool{}
	for _, s := range p.services {
		for other, d := range mapping(s["depends_on"]) {
			awaited[other] = awaited[other] || reader.Get(d, "condition") == ConditionCompleted
		}
	}
	var places, names []string
	for _, name := range slices.Sorted(maps.Keys(p.services)) {
		s := p.services[name]
		written, _ := s["restart"].(string)
		mode, _ := reader.Get(s, "deploy", "mode").(string)
		if mode == "" && reader.Get(s, "deploy", shoalKey, scheduleKey) != nil {
			mode = spec.ModeReplicatedJob
		}
		once := written == "" || written == types.RestartPolicyNo
		if policy := mapping(reader.Get(s, "deploy", "restart_policy")); policy != nil {
			if condition, _ := policy["condition"].(string); engineConditions[condition] != "" {
				policy["condition"] = engineConditions[condition]
			}
			continue
		}
		if awaited[name] && mode == "" && (once || strings.HasPrefix(written, types.RestartPolicyOnFailure)) {
			mode = spec.ModeReplicatedJob
			below(s, "deploy")["mode"] = mode
		}
		if !once {
			continue
		}
		below(s, "deploy", "restart_policy")["condition"] = spec.RestartNone
		delete(s, "restart")
		if written == "" && !(spec.ServiceSpec{Mode: mode}).Job() {
			places, names = append(places, p.sources.Place("services", name)), append(names, name)
		}
	}
	if len(names) > 0 {
		p.warnings = append(p.warnings, fmt.Sprintf("%s: nothing restarts %s after an exit or a reboot: "+
			`write 'restart: always' for a server, or 'restart: "no"' for a program that runs once`,
			strings.Join(slices.Compact(places), ", "), strings.Join(names, ", ")))
	}
}

// pullPolicy replaces the policies with a period. Each deploy asks the registry for the current image anyway.
func (p *project) pullPolicy(name string, s map[string]any) error {
	policy, _ := s["pull_policy"].(string)
	if policy == "daily" || policy == "weekly" || policy == "refresh" || strings.HasPrefix(policy, "every_") {
		delete(s, "pull_policy")
		p.warnings = append(p.warnings, p.about(name, "pull_policy",
			"pull_policy %s is ignored, because each deploy looks for a newer image: write 'pull_policy: missing'", policy))
	}
	return nil
}
