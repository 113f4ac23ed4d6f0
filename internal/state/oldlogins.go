package state

import (
	"slices"
	"strings"

	"github.com/shoalnet/shoal/internal/base/levels"
	"github.com/shoalnet/shoal/spec"
)

// forgetOldLogins takes a service's earlier registry logins out of the records that will never use them: those of tasks
// that have ended, and that of its stack's last deploy, whose rollback keeps the current login for the same registry.
func (s *State) forgetOldLogins(v *service) {
	if s.rules < levels.V1_2 {
		return
	}
	for i, t := range v.tasks {
		ended, login := !t.Live() && !t.holds(), t.Spec.RegistryAuth
		if ended && login != "" && login != v.Spec.Task.RegistryAuth {
			t.changeSpec(func(sp *spec.TaskSpec) { sp.RegistryAuth = "" })
			shareSpec(v.tasks, i)
			s.touchTask(t) // its node has it on disk
		}
	}
	d := s.deploys.byStack[v.Spec.Labels[spec.LabelStack]]
	if d == nil || v.Spec.Task.RegistryAuth == "" {
		return
	}
	d.Former = d.Former.withLoginOf(v.Spec)
	if d.Goal != nil {
		d.Goal = new(d.Goal.withLoginOf(v.Spec))
	}
}

// withLoginOf returns the record with a service's login in the place of its former one for the same registry.
func (f FormerDeploy) withLoginOf(now spec.ServiceSpec) FormerDeploy {
	i := slices.IndexFunc(f.Services, func(sp spec.ServiceSpec) bool { return sp.Name == now.Name })
	if i < 0 || f.Services[i].Task.RegistryAuth == "" || registryOf(f.Services[i].Task.Image) != registryOf(now.Task.Image) {
		return f
	}
	f.Services = slices.Clone(f.Services)
	f.Services[i].Task.RegistryAuth = now.Task.RegistryAuth
	return f
}

// registryOf returns the host in an image's name, or "" if the name has none.
func registryOf(image string) string {
	host, _, found := strings.Cut(image, "/")
	if found && (host == "localhost" || strings.ContainsAny(host, ".:")) {
		return host
	}
	return ""
}
