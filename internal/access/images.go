package access

import (
	"slices"
	"strings"

	"github.com/distribution/reference"

	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/spec"
)

// MayName returns an error unless a user may give a name to an image, or take it away. The name must be in the
// namespace of one of the user's stacks: else the next task of an admin might run the user's image.
func MayName(r *shoalv1.ImageRights, image string) error {
	ref, err := reference.ParseDockerRef(image)
	if err != nil {
		return Refusal("image %.100q: only admins may name an image by anything but its name and tag", image)
	}
	name := reference.FamiliarString(ref)
	if _, ok := ref.(reference.Digested); ok {
		return Refusal("image %s: only admins may name an image by a digest: give it a name and a tag", name)
	}
	if slices.ContainsFunc(r.GetGranted(), func(pattern string) bool {
		return slices.ContainsFunc([]string{name, reference.FamiliarName(ref), ref.String(), ref.Name()},
			func(form string) bool { return spec.MatchPattern(pattern, form) })
	}) {
		return nil
	}
	path := strings.TrimPrefix(reference.Path(ref), "library/")
	own, hint := longestOwner(path, r.GetStacks()), "an admin can grant image="+reference.FamiliarName(ref)
	switch other := longestOwner(path, r.GetOtherStacks()); {
	case other != "" && len(other) >= len(own):
		return Refusal("image %s belongs to stack %s: %s", name, other, hint)
	case own == "":
		return Refusal("image %s is not named after one of your stacks (%s): name it STACK/NAME or STACK-NAME, or %s",
			name, strings.Join(r.GetStacks(), ", "), hint)
	case slices.Contains(r.GetInUse(), ref.String()):
		return Refusal("image %s is used outside of your stacks: choose another tag, or %s", name, hint)
	}
	return nil
}

// longestOwner returns the longest of some stacks whose name begins a repository's path, or "".
func longestOwner(path string, stacks []string) (owner string) {
	for _, stack := range stacks {
		rest, ok := strings.CutPrefix(path, strings.ToLower(stack))
		if ok && (rest == "" || strings.ContainsAny(rest[:1], "/_-")) && len(stack) > len(owner) {
			owner = stack
		}
	}
	return owner
}
