package docker

import (
	"slices"
	"testing"
)

func TestContainerWithSeveralNamesInAnExtraHost(t *testing.T) {
	got, _, err := ToRun(posted(t, `{"HostConfig":{"ExtraHosts":["a b:192.0.2.1"]}}`))
	if want := []string{"a:192.0.2.1", "b:192.0.2.1"}; err != nil || !slices.Equal(got.Task.ExtraHosts, want) {
		t.Errorf("got %q, %v; want %q", got.Task.ExtraHosts, err, want)
	}
}
