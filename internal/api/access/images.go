package access

import (
	"slices"
	"strings"

	"github.com/distribution/reference"

	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/spec"
)

// MayName returns an error unless a user may give a name to an image. No grant allows a name that others run: their
// next task would run the user's image.
func MayName(r *shoalv1.ImageRights, image string) error {
	if err := MayUseImage(r, image); err != nil {
		return err
	}
	if ref, _ := reference.ParseDockerRef(image); slices.Contains(r.GetInUse(), ref.String()) {
		return Refusal("image %s is used by a service or task that you may not change: choose another tag",
			reference.FamiliarString(ref))
	}
	return nil
}

// MayRemoveImage is MayName for taking a name away. No grant allows that for the image of another stack.
func MayRemoveImage(r *shoalv1.ImageRights, image string) error {
	if err := MayName(r, image); err != nil {
		return err
	}
	if other := OtherOwner(r, image); other != "" {
		return Refusal("image %s belongs to stack %s: only its owner may remove it", image, other)
	}
	return nil
}

// MayUseImage returns an error unless an image is named after one of a user's stacks, or granted.
func MayUseImage(r *shoalv1.ImageRights, image string) error {
	ref, err := reference.ParseDockerRef(image)
	if err != nil {
		return Refusal("image %.100q: only admins may name an image by anything but its name and tag", image)
	}
	name := reference.FamiliarString(ref)
	if _, ok := ref.(reference.Digested); ok {
		return Refusal("image %s: only admins may name an image by a digest: give it a name and a tag", name)
	}
	if ImageGranted(r, ref) {
		return nil
	}
	hint := "an admin can grant image=" + reference.FamiliarName(ref)
	if other := OtherOwner(r, image); other != "" {
		return Refusal("image %s belongs to stack %s: %s", name, other, hint)
	}
	if ImageStack(image, r.GetStacks()) == "" {
		return Refusal("image %s is not named after one of your stacks (%s): name it STACK/NAME or STACK-NAME, or %s",
			name, strings.Join(r.GetStacks(), ", "), hint)
	}
	return nil
}

// ImageGranted reports whether a grant covers an image's name and tag.
func ImageGranted(r *shoalv1.ImageRights, ref reference.Named) bool {
	forms := []string{reference.FamiliarString(ref), reference.FamiliarName(ref), ref.String(), ref.Name()}
	return slices.ContainsFunc(r.GetGranted(), func(pattern string) bool {
		return slices.ContainsFunc(forms, func(form string) bool { return spec.MatchPattern(pattern, form) })
	})
}

// OtherOwner returns the stack of somebody else that an image belongs to, or "".
func OtherOwner(r *shoalv1.ImageRights, image string) string {
	other := ImageStack(image, r.GetOtherStacks())
	if len(other) < len(ImageStack(image, r.GetStacks())) || (spec.User{Stacks: r.GetStacks()}).Deploys(other) {
		return ""
	}
	return other
}

// ImageStack returns the one of some stacks that an image is named after, or "".
func ImageStack(image string, stacks []string) string {
	ref, err := reference.ParseDockerRef(image)
	if err != nil {
		return ""
	}
	return spec.StackOfName(strings.TrimPrefix(reference.Path(ref), "library/")+"/", "/_-", stacks)
}
