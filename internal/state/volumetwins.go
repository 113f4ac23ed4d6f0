package state

import (
	"fmt"
	"slices"
	"strings"

	"github.com/shoalnet/shoal/spec"
)

// This file refuses the specs under which a program would write to its files beside a second instance of itself.

// sharedFiles is the way out for programs that can share their files.
const sharedFiles = "if the program can share its files, set --single-writer=false (deploy.x-shoal.single-writer: false)"

// writesAlone reports whether the service's replicas expect to have their files to themselves.
func (v *service) writesAlone() bool {
	return !v.Spec.Job() && !v.Spec.Global() && !v.allowsWriters()
}

// admitScale checks the first change from one replica to several that write to the same shared storage.
func admitScale(was, next *service) error {
	if was == nil || was.storage.Several || !next.writesAlone() {
		return nil
	}
	for _, t := range was.tasks {
		for _, name := range was.exclusiveFiles(t) {
			if next.Spec.Replicas > 1 && next.writesTo(2, name) {
				return fmt.Errorf("one replica has written to %s, and %d would write to the same files, which destroys a database: %s",
					spec.DataName(name), next.Spec.Replicas, sharedFiles)
			}
		}
	}
	return nil
}

// admitTwin checks the files that a service begins to write to. Another service with the same program must not have them,
// unless one stack file names both.
func (vs *volumes) admitTwin(was, next *service, earlier []string) error {
	if !next.writesAlone() {
		return nil
	}
	for _, m := range next.Spec.Task.Mounts {
		u, ok := next.DataUse(m, 1)
		had := was != nil && was.writesTo(1, u.Name)
		if !ok || !u.Writes || had {
			continue
		}
		for _, other := range vs.env.twinsOf(next, earlier) {
			if slices.ContainsFunc(other.tasks, func(t *task) bool { return vs.meets(next, other, t, u.Name) }) {
				return fmt.Errorf("service %s runs the same program on %s, and two writers destroy a database: use another name, "+
					"or remove that service; %s", other.Spec.Name, spec.DataName(u.Name), sharedFiles)
			}
		}
	}
	return nil
}

// meets reports whether a replica of v could write to the same files as t, which is a task of other.
func (vs *volumes) meets(v, other *service, t *task, name string) bool {
	if !t.Live() || t.Node == "" {
		return false
	}
	if slices.Contains(other.exclusiveFiles(t), name) {
		return true
	}
	elsewhere := func(d data) bool { return d.volume == name && len(d.copies) > 0 && !d.on(t.Node) }
	return vs.writes(t, name) && vs.env.hostsAll(v, t.Node) && !slices.ContainsFunc(vs.boundTo(v, 1), elsewhere)
}

// twinsOf returns the services that write alone and run v's program, in whatever version, by name. Of v's stack, only
// the earlier ones count.
func (s *State) twinsOf(v *service, earlier []string) (out []*service) {
	stack := spec.StackOf(v.Spec.Labels)
	for _, other := range s.services {
		if other.ID == v.ID || other.removed || !other.hasMounts() {
			continue
		}
		together := stack != "" && stack == spec.StackOf(other.Spec.Labels) && !slices.Contains(earlier, other.ID)
		if !together && other.writesAlone() && sameProgram(&v.Spec.Task, &other.Spec.Task) {
			out = append(out, other)
		}
	}
	slices.SortFunc(out, func(a, b *service) int { return strings.Compare(a.Spec.Name, b.Spec.Name) })
	return out
}

func sameProgram(a, b *spec.TaskSpec) bool {
	return imageName(a.Image) == imageName(b.Image) && slices.Equal(a.Entrypoint, b.Entrypoint) && slices.Equal(a.Command, b.Command)
}

// imageName returns the last part of an image's name, without its tag and digest.
func imageName(image string) string {
	image, _, _ = strings.Cut(image, "@")
	name, _, _ := strings.Cut(image[strings.LastIndexByte(image, '/')+1:], ":")
	return name
}
