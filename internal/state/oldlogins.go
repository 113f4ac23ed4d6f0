package state

import (
	"strings"

	"github.com/shoalnet/shoal/internal/base/levels"
	"github.com/shoalnet/shoal/spec"
)

// forgetOldLogins takes a service's earlier registry logins out of the records that will never use them: those of tasks
// that have ended, and those of its stack's deploys, whose rollback keeps the current login for the same registry.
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
	h, now := s.histories.Of(spec.StackOf(v.Spec.Labels)), v.Spec.Task
	if h == nil || now.RegistryAuth == "" {
		return
	}
	for key, k := range h.Specs {
		former := &k.Spec.Task
		if k.Spec.Name == v.Spec.Name && former.RegistryAuth != "" && registryOf(former.Image) == registryOf(now.Image) {
			former.RegistryAuth = now.RegistryAuth
			h.Specs[key] = k
		}
	}
}

// registryOf returns the host in an image's name, or "" if the name has none.
func registryOf(image string) string {
	host, _, found := strings.Cut(image, "/")
	if found && (host == "localhost" || strings.ContainsAny(host, ".:")) {
		return host
	}
	return ""
}
