package rights

import (
	"path"
	"regexp"
	"slices"
	"strings"

	"github.com/shoalnet/shoal/internal/api/access"
	"github.com/shoalnet/shoal/internal/state"
	"github.com/shoalnet/shoal/spec"
)

var serviceName = regexp.MustCompile(`\{\{\s*\.Service\.Name\s*\}\}`)

// volumePattern returns the names that the source of a service's mount can stand for, as a pattern.
func volumePattern(source, service string) string {
	return plainFields.ReplaceAllLiteralString(serviceName.ReplaceAllLiteralString(source, service), "*")
}

// volumeLabels returns the stacks that volumes are labeled with, by the names that match a pattern. The label of a
// guest doesn't count, so a guest can't take a volume from the stack that its name begins with.
func (s *Scope) volumeLabels(pattern string) map[string][]string {
	labels := map[string][]string{}
	for name, stack := range s.st.VolumeStacks() {
		if spec.MatchPattern(pattern, name) {
			labels[name] = append(labels[name], stack)
		}
	}
	asked := map[string][]string{} // nodes report a new volume after a while
	for v := range s.st.EachService() {
		for _, m := range v.Spec.Task.Mounts {
			stack := spec.StackOf(m.Labels)
			if m.Type == spec.MountVolume && stack != "" && labels[m.Source] == nil && spec.MatchPattern(pattern, m.Source) {
				asked[m.Source] = append(asked[m.Source], stack)
			}
		}
	}
	for name, stacks := range asked {
		labels[name] = stacks
	}
	for name, stacks := range labels {
		home := s.stackByName(name)
		hasIt := slices.Contains(stacks, home)
		labels[name] = slices.DeleteFunc(stacks, func(stack string) bool {
			return home != "" && stack != home && (hasIt || s.isGuest(stack, spec.GrantVolume, name))
		})
	}
	return labels
}

// foreignVolume returns why a pattern has volumes that aren't the user's, or "". A volume belongs to the stack that
// its labels name, or else to the one that its name begins with.
func (s *Scope) foreignVolume(pattern string) (name, why string) {
	labels := s.volumeLabels(pattern)
	for has, stacks := range labels {
		for _, stack := range stacks {
			if !s.user.Deploys(stack) {
				return has, "which belongs to stack " + stack
			}
		}
	}
	switch stack := s.stackByName(pattern); {
	case len(labels[pattern]) > 0 || s.user.Deploys(stack):
		return "", ""
	case stack != "":
		return pattern, "which belongs to stack " + stack
	}
	return pattern, "whose name doesn't begin with " + s.user.Stacks[0] + "_"
}

// useVolume checks the source of a service's mount, or the name of a new volume.
func (s *Scope) useVolume(source, service string, writes bool) error {
	pattern := volumePattern(source, service)
	if strings.Contains(pattern, "{{") {
		return access.Refusal("user %s may not use volume %s: its name may have only plain fields, like {{.Task.Slot}}",
			s.user.Name, source)
	}
	if name, why := s.foreignVolume(pattern); why != "" {
		return s.needs(spec.GrantVolume, pattern, "use volume %s, %s", name, why)
	}
	if !writes {
		return nil
	}
	if locked := s.lockedMounter(pattern); locked != "" && locked != service {
		return s.needs(spec.GrantVolume, pattern, "write to volume %s, which service %s with more rights depends on",
			pattern, locked)
	}
	return nil
}

// ownVolume refuses a volume that isn't the user's, without the grant to manage it. It is for calls that remove,
// replace or disturb a volume.
func (s *Scope) ownVolume(name string) error {
	_, why := s.foreignVolume(name)
	if why == "" && !s.user.Deploys(s.stackByName(name)) && slices.ContainsFunc(s.st.VolumeCopies(),
		func(c state.VolumeCopy) bool { return c.Name == name && c.Stack == "" }) {
		why = "which belongs to no stack"
	}
	if why != "" && !s.granted(spec.GrantManageVolume, name) {
		return access.Refusal("user %s may not do that with volume %s, %s: only its owner may, and a grant allows only "+
			"mounting it, unless it is %s", s.user.Name, name, why, spec.GrantManageVolume)
	}
	return nil
}

// changeVolume is ownVolume for calls that change the data that a service finds.
func (s *Scope) changeVolume(name string) error {
	if spec.IsDirectory(name) {
		return s.ownDirectory(path.Clean(name))
	}
	if err := s.ownVolume(name); err != nil {
		return err
	}
	if locked := s.lockedMounter(name); locked != "" {
		return s.dependedOn("volume", name, locked)
	}
	return nil
}

// ownDirectory allows a user to give up a directory of a node to which only the user's services return.
func (s *Scope) ownDirectory(dir string) error {
	for _, name := range s.st.Data().DirectoryWriters(dir) {
		v, err := s.st.Service(name)
		if err != nil || !s.user.Deploys(spec.StackOf(v.Spec.Labels)) {
			return access.Refusal("user %s may not give up directory %s, to which a service of another stack has written", s.user.Name, dir)
		}
	}
	return nil
}

// lockedMounter returns a locked service that mounts a volume of a pattern, or "". It returns "" too if another
// service of the user's writes to it, because the admin has then shared that service's data.
func (s *Scope) lockedMounter(pattern string) string {
	mounts := func(v *spec.Service, writing bool) bool {
		return slices.ContainsFunc(v.Spec.Task.Mounts, func(m spec.Mount) bool {
			if m.Type != spec.MountVolume || m.Source == "" || writing && m.ReadOnly {
				return false
			}
			has := volumePattern(m.Source, v.Spec.Name)
			return spec.MatchPattern(pattern, has) || spec.MatchPattern(has, pattern)
		})
	}
	locked := s.lockedUser(func(v *spec.Service) bool { return mounts(v, false) })
	if locked == "" {
		return ""
	}
	for v := range s.st.EachService() {
		if s.owns(v.Spec.Labels) && mounts(v, true) && !s.locked(v) {
			return ""
		}
	}
	return locked
}
