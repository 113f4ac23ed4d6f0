package imagecheck

import (
	"strings"
	"testing"

	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/spec"
)

func TestCovered(t *testing.T) {
	type mounts = []*shoalv1.Mount
	named := func(target string) *shoalv1.Mount {
		return &shoalv1.Mount{Type: spec.MountVolume, Source: "pg", Target: target}
	}
	for name, c := range map[string]struct {
		mounts mounts
		want   string
	}{
		"one level up":  {mounts{named("/var/db")}, "volume pg at /var/db, but its image db:1 has VOLUME /var/db/data:"},
		"two levels up": {mounts{named("/var/")}, "volume pg at /var,"},
		"a directory":   {mounts{{Type: spec.MountBind, Source: "/srv", Target: "/var/db"}}, "directory /srv at /var/db"},
		"at the path":   {mounts{named("/var/db/data")}, ""},
		"at both":       {mounts{named("/var/db"), named("/var/db/data/")}, ""},
		"below":         {mounts{named("/var/db/data/base")}, ""},
		"a prefix":      {mounts{named("/var/d")}, ""},
		"in a tmpfs":    {mounts{named("/var"), {Type: spec.MountTmpfs, Target: "/var/db"}}, ""},
		"without name":  {mounts{{Type: spec.MountVolume, Target: "/var/db"}}, ""},
	} {
		s := &shoalv1.ServiceSpec{Name: "db", Task: &shoalv1.TaskSpec{Container: &shoalv1.Container{Image: "db:1@sha256:1", Mounts: c.mounts}}}
		got := Covered(s, []byte(`{"config": {"Volumes": {"/var/db/data/": {}, "/var/db/data": {}}}}`))
		if c.want == "" && len(got) > 0 || c.want != "" && (len(got) != 1 || !strings.Contains(got[0].Message, c.want)) {
			t.Errorf("%s: got %q, want %q", name, got, c.want)
		}
	}
}
