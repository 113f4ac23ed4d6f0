package serviceflags

import (
	"slices"
	"testing"
)

func TestAddHostWithSeveralNames(t *testing.T) {
	s, err := created(t, "--add-host", "a b:2001:db8::1", "--add-host", "c=192.0.2.1", "--name", "web", "nginx")
	if want := []string{"a:2001:db8::1", "b:2001:db8::1", "c=192.0.2.1"}; err != nil || !slices.Equal(s.Task.ExtraHosts, want) {
		t.Errorf("got %q, %v; want %q", s.GetTask().GetExtraHosts(), err, want)
	}
}
