package writers

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/moby/sys/mountinfo"

	"github.com/shoalnet/shoal/api"
	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/internal/node/doctor"
	"github.com/shoalnet/shoal/internal/node/doctortest"
	"github.com/shoalnet/shoal/runtime/volume"
	"github.com/shoalnet/shoal/spec"
)

func TestAdvice(t *testing.T) {
	dir, err := filepath.EvalSymlinks(t.TempDir())
	if err != nil {
		t.Fatal(err)
	}
	a := Advice{Volumes: &volume.Store{Dir: t.TempDir()}, Mounts: func() ([]*mountinfo.Info, error) {
		return []*mountinfo.Info{{Mountpoint: "/", FSType: "ext4"}, {Mountpoint: "/nfs", FSType: "autofs"},
			{Mountpoint: "/nfs", FSType: "nfs4"}, {Mountpoint: "/nfs/own", FSType: "xfs"}, {Mountpoint: dir, FSType: "ceph"}}, nil
	}}
	link := filepath.Join(t.TempDir(), "link")
	if err := os.Symlink(dir, link); err != nil {
		t.Fatal(err)
	}
	options := map[string]string{"type": "cifs", "device": "//192.0.2.1/share"}
	if _, _, err := a.Volumes.CreateWith(volume.Volume{Name: "made", Options: options}); err != nil {
		t.Fatal(err)
	}
	advice := func(m spec.Mount, edit func(*spec.ServiceSpec)) string {
		s := spec.ServiceSpec{Name: "db", Replicas: 1}
		m.Target, s.Task.Image = "/data", "db"
		s.Task.Mounts = []spec.Mount{m}
		edit(&s)
		c := &doctor.Cluster{HasAll: true, Services: []*shoalv1.Service{api.Service(spec.Service{Spec: s}, 0)}}
		return doctortest.Run(t, &doctor.Node{Cluster: func() *doctor.Cluster { return c }}, a.Check)
	}
	bind := func(path string) spec.Mount { return spec.Mount{Type: spec.MountBind, Source: path} }
	with := func(options map[string]string) spec.Mount {
		return spec.Mount{Type: spec.MountVolume, Source: "data", DriverOpts: options}
	}
	for _, c := range []struct {
		mount spec.Mount
		want  string
	}{
		{bind("/nfs"), "(nfs4)"}, {bind("/nfs/db{{.Task.Slot}}"), "(nfs4)"}, {bind(link), "(ceph)"},
		{with(map[string]string{"type": "nfs", "device": ":/db"}), "(nfs)"},
		{with(map[string]string{"type": "none", "o": "rw,bind", "device": "/nfs/db"}), "(nfs4)"},
		{spec.Mount{Type: spec.MountVolume, Source: "made"}, "(cifs)"},
		{spec.Mount{Type: spec.MountVolume, Source: "data", Driver: "rbd"}, "(volume plugin rbd)"},
		{bind("/nfs2"), ""}, {bind("/nfs/own/db"), ""}, {with(nil), ""}, {with(map[string]string{"type": "tmpfs"}), ""},
		{spec.Mount{Type: spec.MountBind, Source: "/nfs", ReadOnly: true}, ""},
	} {
		if got := advice(c.mount, func(*spec.ServiceSpec) {}); c.want != "" {
			doctortest.Says(t, c.mount.Source, got, c.want, "shoal svc update --single-writer db")
		} else if got != "" {
			t.Errorf("%+v: %s", c.mount, got)
		}
	}
	for name, edit := range map[string]func(*spec.ServiceSpec){
		"the flag":     func(s *spec.ServiceSpec) { s.Task.SingleWriter = true },
		"two replicas": func(s *spec.ServiceSpec) { s.Replicas = 2 },
		"start-first":  func(s *spec.ServiceSpec) { s.Update = &spec.UpdateConfig{Order: spec.StartFirst, Overlap: true} },
	} {
		if got := advice(bind("/nfs"), edit); got != "" {
			t.Errorf("with %s: %s", name, got)
		}
	}
}
