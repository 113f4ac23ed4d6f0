package container

import (
	"slices"
	"testing"

	"github.com/shoalnet/shoal/internal/runtime"
)

func TestOwnFilesOnTheNetworkHost(t *testing.T) {
	var got []string
	for _, p := range ownPlaces(runtime.Box{Dir: "/task", Task: runtime.Task{OwnEtc: []string{"hosts"}}}) {
		got = append(got, p.Source)
	}
	if want := []string{"/etc/resolv.conf", "/task/hosts", "/task/hostname"}; !slices.Equal(got, want) {
		t.Errorf("the container gets %q, want %q", got, want)
	}
}
