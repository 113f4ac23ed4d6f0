package stack

import (
	"fmt"
	"slices"

	"github.com/shoalnet/shoal/spec"
)

// Only leaves some services of the files, by their names there or in the cluster, with the secrets and configs that they
// use. Without names, it leaves all.
func (o *Objects) Only(names []string) error {
	if len(names) == 0 {
		return nil
	}
	for _, name := range names {
		if slices.Contains(o.file.Project.DisabledServiceNames(), name) {
			return fmt.Errorf("service %s belongs to a profile that is off: add --profile %s", name, o.file.Project.DisabledServices[name].Profiles[0])
		}
		if !slices.ContainsFunc(o.Services, func(s Service) bool { return s.key == name || s.Spec.Name == name }) {
			return fmt.Errorf("the files have no service %s, but %s", name, spec.Few(o.file.Project.ServiceNames()))
		}
	}
	o.left = map[string]bool{}
	mine, theirs := map[string]bool{}, map[string]bool{} // secrets and configs
	o.Services = slices.DeleteFunc(o.Services, func(s Service) bool {
		left, used := !slices.Contains(names, s.key) && !slices.Contains(names, s.Spec.Name), mine
		if left {
			o.left[s.Spec.Name], used = true, theirs
		}
		for _, r := range s.Spec.TaskTemplate.ContainerSpec.Secrets {
			used[string(spec.KindSecret)+r.SecretName] = true
		}
		for _, r := range s.Spec.TaskTemplate.ContainerSpec.Configs {
			used[string(spec.KindConfig)+r.ConfigName] = true
		}
		return left
	})
	// Those that no container uses stay, because a route may.
	o.Blobs = slices.DeleteFunc(o.Blobs, func(b Blob) bool { return theirs[string(b.Kind)+b.Name] && !mine[string(b.Kind)+b.Name] })
	for name, all := range o.DependsOn {
		o.DependsOn[name] = slices.DeleteFunc(all, func(d Dependency) bool { return o.left[d.Service] })
	}
	return nil
}
