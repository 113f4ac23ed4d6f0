package client

import "testing"

func TestPins(t *testing.T) {
	for _, c := range []struct {
		pinned, image string
		want          bool
	}{
		{"web:1@sha256:aa", "web:1", true},
		{"web:1", "web:1", true},
		{"docker.io/library/web:latest@sha256:aa", "web", true},
		{"reg:5000/web@sha256:aa", "reg:5000/web:latest", true},
		{"web:1@sha256:aa", "web:2", false},
		{"web:1@sha256:aa", "reg:5000/web:1", false},
		{"web:1@sha256:aa", "web:1@sha256:bb", false},
	} {
		if got := Pins(c.pinned, c.image); got != c.want {
			t.Errorf("Pins(%s, %s) = %t", c.pinned, c.image, got)
		}
	}
}
