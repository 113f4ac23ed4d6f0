package rights

import (
	"maps"
	"slices"
	"strings"

	"github.com/distribution/reference"

	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/internal/api/access"
	"github.com/shoalnet/shoal/spec"
)

// Whoever runs an image can read its files. A node runs any image that it has, and finds one by its digest whatever the
// name before the digest is. This file keeps a user from the images of other stacks.

// Held tells which images the nodes have.
type Held interface {
	// HeldNames returns the whole names of a digest's image.
	HeldNames(digest string) []string
	// HeldLoaded reports whether an image of a whole name came from no registry.
	HeldLoaded(name string) bool
}

// Knowing returns the scope with what the nodes have told of their images.
func (s *Scope) Knowing(held Held) *Scope {
	s.images.held = held
	return s
}

// imageUse is what the cluster does with images. A scope reads it when it first needs it.
type imageUse struct {
	held     Held // nil: nothing is known
	rights   *shoalv1.ImageRights
	byDigest map[string]map[string]bool // the names in specs
	private  map[string]string          // repositories that only others run, and with a login: one of these services
	verdicts map[string]error           // by image
}

func (s *Scope) readImageUse() {
	use := s.images
	use.rights = &shoalv1.ImageRights{Stacks: s.user.Stacks, OtherStacks: s.others, Granted: s.grantedImages()}
	use.byDigest, use.private, use.verdicts = map[string]map[string]bool{}, map[string]string{}, map[string]error{}
	own := map[string]bool{}
	for v := range s.st.EachService() {
		for _, sp := range versions(v) {
			name, digest, _ := strings.Cut(sp.Task.Image, "@")
			if use.byDigest[digest] == nil {
				use.byDigest[digest] = map[string]bool{}
			}
			use.byDigest[digest][name] = true
			ref, err := reference.ParseDockerRef(name)
			switch {
			case err != nil:
			case s.owns(v.Spec.Labels):
				own[ref.Name()] = true
			case sp.Task.RegistryAuth != "":
				use.private[ref.Name()] = max(use.private[ref.Name()], v.Spec.Name)
			}
		}
	}
	maps.DeleteFunc(use.private, func(repository, _ string) bool { return own[repository] })
}

// mayRun refuses an image of somebody else, by its name or by its digest, unless it is granted.
func (s *Scope) mayRun(image string) error {
	if s.images.rights == nil {
		s.readImageUse()
	}
	verdict, known := s.images.verdicts[image]
	if known {
		return verdict
	}
	name, digest, pinned := strings.Cut(image, "@")
	if verdict = s.mayRunNamed(name); verdict == nil && pinned {
		verdict = s.mayRunDigest(digest)
	}
	s.images.verdicts[image] = verdict
	return verdict
}

func (s *Scope) mayRunNamed(name string) error {
	ref, err := reference.ParseDockerRef(name)
	if err != nil || access.ImageGranted(s.images.rights, ref) {
		return nil //nolint:nilerr // the command refuses a wrong name
	}
	repository, owner := reference.FamiliarName(ref), access.OtherOwner(s.images.rights, name)
	switch service := s.images.private[ref.Name()]; {
	case owner != "" && (s.hasTeam(owner) || !s.isOfficial(ref)):
		return s.needs(spec.GrantImage, repository, "use image %s, which belongs to stack %s", repository, owner)
	case service != "" && access.ImageStack(name, s.user.Stacks) == "" && !s.isOfficial(ref):
		return s.needs(spec.GrantImage, repository, "use image %s, which service %s pulls with its login", repository, service)
	}
	return nil
}

// mayRunDigest refuses a digest that the cluster knows only by the names of other stacks.
func (s *Scope) mayRunDigest(digest string) (refusal error) {
	names := slices.Collect(maps.Keys(s.images.byDigest[digest]))
	if s.images.held != nil {
		names = append(names, s.images.held.HeldNames(digest)...)
	}
	slices.Sort(names)
	for _, whole := range names {
		// Anybody can pull a digest from another node under a name of their choice.
		name, _, chosen := strings.Cut(whole, "@")
		if err := s.mayRunNamed(name); err != nil {
			refusal = err
		} else if !chosen {
			return nil
		}
	}
	return refusal
}

// isOfficial reports whether an image is one of Docker Hub's own, which are public. Admins often name a stack after one.
func (s *Scope) isOfficial(ref reference.Named) bool {
	loaded := s.images.held != nil && s.images.held.HeldLoaded(ref.String())
	return strings.HasPrefix(ref.Name(), "docker.io/library/") && !loaded
}

func (s *Scope) hasTeam(stack string) bool {
	return slices.ContainsFunc(s.st.Users(), func(u spec.User) bool { return u.Deploys(stack) })
}

// mayTag refuses to name an image that the user may not run, because the new name would be the user's.
func (s *Scope) mayTag(r *shoalv1.ImageTagRequest) error {
	if mayBeDigest.MatchString(r.GetImage()) {
		return access.Refusal("user %s may tag an image only by its name and tag", s.user.Name)
	}
	if err := s.mayRun(r.GetImage()); err != nil {
		return err
	}
	return access.MayName(s.Images(), r.GetName())
}
