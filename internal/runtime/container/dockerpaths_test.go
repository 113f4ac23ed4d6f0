package container

import (
	"path/filepath"
	"testing"

	"github.com/shoalnet/shoal/internal/runtime"
	"github.com/shoalnet/shoal/spec"
)

func TestStandsForVolumes(t *testing.T) {
	there := t.TempDir()
	absent, withAPI := filepath.Join(there, "volumes"), runtime.Task{Docker: []string{spec.DockerSocketPath}}
	for name, c := range map[string]struct {
		task        runtime.Task
		source, dir string
		want        bool
	}{
		"never had Docker": {withAPI, absent + "/", absent, true},
		"has Docker":       {withAPI, there, there, false},
		"without the API":  {runtime.Task{}, absent, absent, false},
		"another path":     {withAPI, absent + "2", absent, false},
	} {
		if got := standsForVolumes(c.task, spec.Mount{Type: spec.MountBind, Source: c.source}, c.dir); got != c.want {
			t.Errorf("%s: got %t", name, got)
		}
	}
}
