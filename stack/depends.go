package stack

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/compose-spec/compose-go/v2/types"
)

// Conditions of a [Dependency].
const (
	ConditionStarted   = types.ServiceConditionStarted
	ConditionHealthy   = types.ServiceConditionHealthy
	ConditionCompleted = types.ServiceConditionCompletedSuccessfully
)

// Dependency is a service that has to reach a condition before another service is deployed.
type Dependency struct {
	Service   string // full name in the cluster, like shop_db
	Condition string // ConditionStarted, ConditionHealthy or ConditionCompleted
	Optional  bool   `json:",omitempty"` // required: false
}

// dependencies returns the depends_on of all services, without cycles and unknown services.
// 'docker stack' accepts any list of names, so a wrong entry of a list is dropped with a warning.
// A wrong entry with a condition of its own is an error.
func (f *File) dependencies(stack string) (map[string][]Dependency, error) {
	var out map[string][]Dependency
	done := map[string]bool{}
	var visit func(path []string) error
	visit = func(path []string) error {
		name := path[len(path)-1]
		if done[name] {
			return nil
		}
		on := f.Project.Services[name].DependsOn
		for _, other := range slices.Sorted(maps.Keys(on)) {
			d, problem := on[other], ""
			_, defined := f.Project.Services[other]
			switch {
			case !defined && !d.Required:
				continue
			case !defined:
				problem = "the stack has no service " + other
			case slices.Contains(path, other):
				problem = "it closes the cycle " + strings.Join(path[slices.Index(path, other):], " -> ") + " -> " + other
			}
			place := f.sources.place("services", name, "depends_on", other)
			switch {
			case problem == "":
			case d.Condition == ConditionStarted:
				f.warn("%s: service %s: depends_on %s is ignored: %s", place, name, other, problem)
				continue
			default:
				return fmt.Errorf("%s: service %s can't depend on %s: %s: remove the entry", place, name, other, problem)
			}
			if err := visit(append(path, other)); err != nil {
				return err
			}
			if out == nil {
				out = map[string][]Dependency{}
			}
			full := scoped(stack, name, "", false)
			out[full] = append(out[full], Dependency{scoped(stack, other, "", false), d.Condition, !d.Required})
		}
		done[name] = true
		return nil
	}
	for _, name := range slices.Sorted(maps.Keys(f.Project.Services)) {
		if err := visit([]string{name}); err != nil {
			return nil, err
		}
	}
	return out, nil
}
