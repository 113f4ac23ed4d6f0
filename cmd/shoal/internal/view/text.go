package view

import (
	"cmp"
	"fmt"
	"strings"

	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/spec"
)

// Global reports whether a service of this mode has one task per node.
func Global(mode string) bool { return spec.ServiceSpec{Mode: mode}.Global() }

// Job reports whether the tasks of a service of this mode run to completion.
func Job(mode string) bool { return spec.ServiceSpec{Mode: mode}.Job() }

// ModeAttached is what lists show as the mode of a service of attached containers.
const ModeAttached = "attached"

// ServiceMode returns a service's mode as lists show it.
func ServiceMode(s *shoalv1.Service) string {
	if len(s.GetSpec().GetAttach()) > 0 {
		return ModeAttached
	}
	if len(s.GetSpec().GetBackends()) > 0 {
		return ModeBackends
	}
	return cmp.Or(s.GetSpec().GetMode(), spec.ModeReplicated)
}

// Image returns the short name of a task's image, or its program if it has no image.
func Image(t *shoalv1.TaskSpec) string {
	if img := t.GetContainer().GetImage(); img != "" {
		name, _, _ := strings.Cut(img, "@")
		return strings.TrimPrefix(strings.TrimPrefix(name, "docker.io/"), "library/")
	}
	if c := t.GetCommand(); len(c) > 0 {
		return spec.Raw(c[0])
	}
	return ""
}

// Kind returns a task's image, its owner, or "host task".
func Kind(t *shoalv1.TaskSpec) string {
	if o := t.GetOwner(); o != nil {
		return Owner(o)
	}
	if t.GetContainer().GetImage() == "" {
		return "host task"
	}
	return Image(t)
}

// Owner names the program that a container belongs to, and the container.
func Owner(o *shoalv1.Owner) string { return spec.Owner{Kind: o.Kind, ID: o.Id}.String() }

// Command returns a task's command on one line.
func Command(t *shoalv1.TaskSpec) string { return spec.Raw(strings.Join(t.GetCommand(), " ")) }

// UpdateLine says how far a service's update is, and why it is no further. It returns "" if no update is under way.
func UpdateLine(s *shoalv1.Service) string {
	u := s.GetUpdateStatus()
	switch u.GetState() {
	case "", spec.UpdateCompleted, spec.RollbackCompleted:
		return ""
	}
	done := max(0, s.GetDesired()-s.GetStale())
	return fmt.Sprintf("%s: %s, %d of %d replicas are new: %s", s.GetSpec().GetName(), u.GetState(), done, s.GetDesired(), cmp.Or(u.GetMessage(), "-"))
}
