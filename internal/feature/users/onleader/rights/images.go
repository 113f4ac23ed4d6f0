package rights

import (
	"slices"
	"strings"

	"github.com/distribution/reference"

	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/internal/api/access"
	"github.com/shoalnet/shoal/spec"
)

// Images returns which names the user may give to images.
func (s *Scope) Images() *shoalv1.ImageRights {
	r := &shoalv1.ImageRights{Stacks: s.user.Stacks, OtherStacks: s.others, Granted: s.grantedImages()}
	for _, image := range s.foreignImages() {
		name, _, _ := strings.Cut(image, "@")
		if ref, err := reference.ParseDockerRef(name); err == nil && access.MayUseImage(r, name) == nil {
			r.InUse = append(r.InUse, ref.String())
		}
	}
	return r
}

func (s *Scope) grantedImages() (patterns []string) {
	for _, g := range s.grants {
		if g.Kind == spec.GrantImage {
			patterns = append(patterns, g.Value)
		}
	}
	return patterns
}

// foreignImages returns the images of all that the user can't change. It leaves out the user's own that other teams
// run by a digest: a new image for the tag changes nothing for these guests.
func (s *Scope) foreignImages() (out []string) {
	users, stacks := s.st.Users(), slices.Concat(s.others, s.user.Stacks)
	ofTeam := func(stack string) bool {
		return slices.ContainsFunc(users, func(u spec.User) bool { return u.Deploys(stack) })
	}
	for v := range s.st.EachService() {
		own := s.owns(v.Spec.Labels)
		for _, sp := range versions(v) {
			guest := !own && strings.Contains(sp.Task.Image, "@") && s.user.Deploys(access.ImageStack(sp.Task.Image, stacks)) &&
				ofTeam(spec.StackOf(v.Spec.Labels))
			if own && s.exceeds(sp) || !own && !guest {
				out = append(out, sp.Task.Image)
			}
		}
	}
	for t := range s.st.EachSingleTask() {
		out = append(out, t.Spec.Image)
	}
	slices.Sort(out)
	return slices.Compact(out)
}

// mayPull refuses a pull that could change which image somebody else's tasks run.
func (s *Scope) mayPull(image string) error {
	ref, err := reference.ParseDockerRef(image)
	if err != nil || strings.Contains(image, "@") {
		return nil // it sets no tag
	}
	for _, other := range s.foreignImages() {
		if theirs, err := reference.ParseDockerRef(other); err == nil && theirs.String() == ref.String() {
			return s.needs(spec.GrantImage, reference.FamiliarString(ref), "pull %s again, which others run by that tag", image)
		}
	}
	return nil
}
