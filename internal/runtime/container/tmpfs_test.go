package container

import (
	"testing"

	"github.com/shoalnet/shoal/spec"
)

func TestTmpfsMode(t *testing.T) {
	for _, c := range []struct {
		name             string
		inImage          bool
		asked, has, want uint32
	}{
		{"the default after a restart", false, 0, 0o755, 0o1777},
		{"the user's after a restart", false, 0o550, 0o755, 0o550},
		{"the user's over the image's", true, 0o1777, 0o755, 0o1777},
		{"the image's, if the user's would lock somebody out", true, 0o700, 0o1777, 0o1777},
		{"the image's without the user's", true, 0, 0o755, 0o755},
		{"that of a volume's directory", false, 0, 0o700, 0o700},
		{"the image's over a decimal 1777", true, 1777, 0o1777, 0o1777},
	} {
		if got := tmpfsMode(place{user: &spec.Mount{Mode: c.asked}, inImage: c.inImage}, c.has); got != c.want {
			t.Errorf("%s: got %o, want %o", c.name, got, c.want)
		}
	}
}
