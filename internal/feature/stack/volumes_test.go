package stack

import (
	"testing"

	"github.com/shoalnet/shoal/spec"
)

func TestDriverDifference(t *testing.T) {
	type options = map[string]string
	nfs := options{"type": "nfs", "device": ":/db2"}
	for _, c := range []struct {
		plugin  string
		has     options
		mount   spec.Mount
		changed bool
		want    string
	}{
		{"", nfs, spec.Mount{Driver: "local", DriverOpts: nfs}, true, ""},
		{"", nfs, spec.Mount{DriverOpts: options{"type": "nfs", "device": ":/db{{.Task.Slot}}"}}, true, ""},
		{"", nfs, spec.Mount{DriverOpts: options{"type": "nfs", "device": ":/new{{.Task.Slot}}"}}, true, "other driver_opts (device)"},
		{"", nil, spec.Mount{DriverOpts: nfs}, false, "other driver_opts (device, type)"},
		{"", nil, spec.Mount{Driver: "ceph"}, true, "the driver local"},
		{"ceph", nil, spec.Mount{}, true, "the driver ceph"},
		{"ceph", options{"size": "1"}, spec.Mount{Driver: "ceph", DriverOpts: options{"size": "2"}}, true, "other driver_opts (size)"},
		{"ceph", options{"size": "1"}, spec.Mount{Driver: "ceph"}, false, ""},
	} {
		if got := driverDifference(c.plugin, c.has, c.mount, c.changed); got != c.want {
			t.Errorf("%+v: %q", c, got)
		}
	}
}
