package container

import (
	"strings"
	"testing"

	"github.com/moby/sys/mountinfo"
	"github.com/opencontainers/runtime-spec/specs-go"

	"github.com/shoalnet/shoal/spec"
)

func TestWritableBelow(t *testing.T) {
	bind := func(at string, options ...string) place {
		return place{Mount: specs.Mount{Destination: at, Type: "bind", Options: options}, user: &spec.Mount{Target: at}}
	}
	for name, c := range map[string]struct {
		mounts string // ID, parent, place, options
		want   string
	}{
		"nothing below":     {"1 0 / rw\n2 1 /sys ro", ""},
		"writable below":    {"1 0 / rw\n2 1 /sys ro\n3 2 /sys/fs/cgroup rw", "/sys/fs/cgroup"},
		"two below":         {"1 0 / rw\n2 1 /sys ro\n3 2 /sys/fs ro\n4 3 /sys/fs/cgroup rw", "/sys/fs/cgroup"},
		"read-only below":   {"1 0 / rw\n2 1 /sys ro\n3 2 /sys/fs/cgroup ro", ""},
		"covered":           {"1 0 / rw\n2 1 /sys rw\n3 2 /sys/fs/cgroup rw\n4 2 /sys ro\n5 4 /sys/fs/cgroup ro", ""},
		"covered and below": {"1 0 / rw\n2 1 /sys rw\n3 2 /sys/fs/cgroup rw\n4 2 /sys ro\n5 4 /sys/fs/bpf rw", "/sys/fs/bpf"},
		"a place in it":     {"1 0 / rw\n2 1 /sys ro\n3 2 /sys/data rw", ""},
	} {
		var lines []string
		for l := range strings.Lines(c.mounts) {
			f := strings.Fields(l)
			lines = append(lines, f[0]+" "+f[1]+" 0:1 / "+f[2]+" "+f[3]+" - tmpfs tmpfs rw")
		}
		all, err := mountinfo.GetMountsFromReader(strings.NewReader(strings.Join(lines, "\n")), nil)
		if err != nil {
			t.Fatal(err)
		}
		if _, at := writableBelow(all, []place{bind("/sys", "rbind", "ro"), bind("/sys/data", "rbind")}); at != c.want {
			t.Errorf("%s: writable is %q, want %q", name, at, c.want)
		}
	}
}
