package client

import (
	"context"
	"slices"
	"strings"

	"github.com/distribution/reference"

	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
)

// Pins reports whether pinned is image, with or without a digest added, however the two are spelled.
func Pins(pinned, image string) bool {
	name, digest, _ := strings.Cut(pinned, "@")
	other, asked, _ := strings.Cut(image, "@")
	return fullName(name) == fullName(other) && (asked == "" || asked == digest)
}

// KeepsImage reports whether a service should keep its digest of a tag, rather than take the one that was found.
// That is so if the registry gave no digest, and the copy that stands in for it may be older than the service's image.
// s may be nil.
func (c *Client) KeepsImage(ctx context.Context, s *shoalv1.Service, found *shoalv1.ImageResolveResponse) bool {
	present := s.GetSpec().GetTask().GetContainer().GetImage()
	tag, _, _ := strings.Cut(found.GetRef(), "@")
	if found.GetPulledMs() == 0 || !strings.Contains(present, "@") || !Pins(present, tag) || Pins(present, found.Ref) {
		return false
	}
	tasks, _ := c.Tasks(ctx, &shoalv1.ListTasksRequest{Service: s.Id}) // without them, the copy isn't known to be newer
	return !slices.ContainsFunc(tasks, func(t *shoalv1.Task) bool {
		return t.CreatedMs < found.PulledMs && Pins(t.GetSpec().GetContainer().GetImage(), present)
	})
}

func fullName(image string) string {
	ref, err := reference.ParseNormalizedNamed(image)
	if err != nil {
		return image
	}
	return reference.TagNameOnly(ref).String()
}
