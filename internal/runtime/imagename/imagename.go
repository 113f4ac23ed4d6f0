// Package imagename has the rules for the names of a node's images, which the agent and its stores of images share.
package imagename

import (
	"fmt"
	"slices"
	"strings"

	"github.com/distribution/reference"

	"github.com/shoalnet/shoal/internal/diagnosis/cause"
	"github.com/shoalnet/shoal/internal/runtime"
)

// Nameless returns the name under which a node keeps an image that has lost its tag: the tag's repository, and the
// image's digest.
func Nameless(name, digest string) string {
	name, _, _ = strings.Cut(name, "@")
	if colon := strings.LastIndexByte(name, ':'); colon > strings.LastIndexByte(name, '/') {
		name = name[:colon]
	}
	return name + "@" + digest
}

// IsTag reports whether a name of a node's image is a tag, which another image can take.
func IsTag(name string) bool { return !strings.Contains(name, "@") }

// Names reports whether ref is an image's name, however it is spelled, and not its ID.
func Names(i runtime.Image, ref string) bool {
	whole, err := reference.ParseDockerRef(ref)
	return i.Name == ref || err == nil && i.Ref == whole.String()
}

// InUse returns the error that tasks have the image that ref names.
func InUse(ref string, i runtime.Image) error {
	return cause.Errorf(cause.InUse, "image %s is used by task %s: remove that first, or use --force", ref, strings.Join(i.InUse, ", "))
}

// Select returns the names that a removal of ref takes away: one name, or all names of the image whose digest begins
// with ref. last reports whether the image has no other name.
func Select(all []runtime.Image, ref string) (names []runtime.Image, last bool, err error) {
	names = slices.DeleteFunc(slices.Clone(all), func(i runtime.Image) bool { return !Names(i, ref) })
	if short := strings.TrimPrefix(ref, "sha256:"); len(names) == 0 && len(short) >= 4 {
		names = slices.DeleteFunc(slices.Clone(all), func(i runtime.Image) bool {
			return !strings.HasPrefix(strings.TrimPrefix(i.Digest, "sha256:"), short)
		})
	}
	if len(names) == 0 {
		return nil, false, fmt.Errorf("%w: %s", runtime.ErrNoImage, ref)
	}
	if slices.ContainsFunc(names, func(i runtime.Image) bool { return i.Digest != names[0].Digest }) {
		return nil, false, fmt.Errorf("image %q is ambiguous: more than one digest begins with it", ref)
	}
	others := -len(names)
	for _, i := range all {
		if i.Digest == names[0].Digest {
			others++
		}
	}
	return names, others == 0, nil
}
