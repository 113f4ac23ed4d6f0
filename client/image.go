package client

import (
	"strings"

	"github.com/distribution/reference"
)

// Pins reports whether pinned is image, with or without a digest added, however the two are spelled.
func Pins(pinned, image string) bool {
	name, digest, _ := strings.Cut(pinned, "@")
	other, asked, _ := strings.Cut(image, "@")
	return fullName(name) == fullName(other) && (asked == "" || asked == digest)
}

func fullName(image string) string {
	ref, err := reference.ParseNormalizedNamed(image)
	if err != nil {
		return image
	}
	return reference.TagNameOnly(ref).String()
}
