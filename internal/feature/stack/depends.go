package stack

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/compose-spec/compose-go/v2/types"

	"github.com/shoalnet/shoal/internal/feature/stack/internal/reader"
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
// A wrong entry in the long form is an error.
func (f *File) dependencies() (map[string][]Dependency, error) {
	out := map[string][]Dependency{}
	done, open := map[string]bool{}, map[string]bool{}
	var visit func(path []string) error
	visit = func(path []string) error {
		name := path[len(path)-1]
		if done[name] {
			return nil
		}
		open[name] = true
		_, short := reader.Get(f.model, "services", name, "depends_on").([]any)
		on := f.Project.Services[name].DependsOn
		for _, other := range slices.Sorted(maps.Keys(on)) {
			d, problem := on[other], ""
			_, defined := f.Project.Services[other]
			_, skipped := f.Project.DisabledServices[other]
			switch {
			case skipped:
				problem = "$COMPOSE_PROFILES has none of its profiles"
			case !defined:
				problem = "the stack has no service " + other
			case open[other]:
				problem = "it closes the cycle " + cycle(path[slices.Index(path, other):])
			}
			place := f.sources.Place("services", name, "depends_on", other)
			switch {
			case problem == "":
			case short, !defined && !d.Required, skipped && d.Condition == ConditionStarted:
				f.warn("%s: service %s: depends_on %s is ignored: %s", place, name, other, problem)
				continue
			default:
				return fmt.Errorf("%s: service %s can't depend on %s: %s: remove the entry", place, name, other, problem)
			}
			if err := visit(append(path, other)); err != nil {
				return err
			}
			out[name] = append(out[name], Dependency{other, d.Condition, !d.Required})
		}
		done[name], open[name] = true, false
		return nil
	}
	for _, name := range slices.Sorted(maps.Keys(f.Project.Services)) {
		if err := visit([]string{name}); err != nil {
			return nil, err
		}
	}
	return out, nil
}

// cycle returns a cycle of services as text, and shortens a long one.
func cycle(path []string) string {
	const most = 10
	text := strings.Join(path[:min(len(path), most)], " -> ")
	if len(path) > most {
		text += " -> …"
	}
	return text + " -> " + path[0]
}

// scopedDependencies returns the dependencies with the names that the services have in the cluster.
func (f *File) scopedDependencies(stack string) map[string][]Dependency {
	if len(f.dependsOn) == 0 {
		return nil
	}
	out := map[string][]Dependency{}
	for name, on := range f.dependsOn {
		full := f.serviceName(stack, name)
		for _, d := range on {
			d.Service = f.serviceName(stack, d.Service)
			out[full] = append(out[full], d)
		}
	}
	return out
}
