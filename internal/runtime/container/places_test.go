package container

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/opencontainers/runtime-spec/specs-go"

	"github.com/shoalnet/shoal/internal/runtime"
	"github.com/shoalnet/shoal/internal/runtime/taskvolumes"
	"github.com/shoalnet/shoal/internal/runtime/volume"
	"github.com/shoalnet/shoal/spec"
)

// TestArrange: outer mounts come first, links of the image are followed, and of two at one
// place the right one stays.
func TestArrange(t *testing.T) {
	root := t.TempDir()
	for _, d := range []string{"run", "srv/big", "etc"} {
		if err := os.MkdirAll(filepath.Join(root, d), 0o755); err != nil {
			t.Fatal(err)
		}
	}
	for name, to := range map[string]string{"var-run": "/run", "data": "srv/big/data", "up": "../../../../run", "top": "/"} {
		if err := os.Symlink(to, filepath.Join(root, name)); err != nil {
			t.Fatal(err)
		}
	}
	vol := func(name, target string) spec.Mount {
		return spec.Mount{Type: spec.MountVolume, Source: name, Target: target}
	}
	for _, c := range []struct {
		name   string
		mounts []spec.Mount
		want   string
		err    string
	}{
		{"by depth", []spec.Mount{vol("in", "/a/b/c"), vol("out", "/a"), vol("mid", "/a/b/")}, "/a=out /a/b=mid /a/b/c=in", ""},
		{"as given at one depth", []spec.Mount{vol("b", "/b"), vol("a", "/a")}, "/b=b /a=a", ""},
		{"a link into another", []spec.Mount{vol("in", "/data"), vol("out", "/srv/big")}, "/srv/big=out /srv/big/data=in", ""},
		{"a link out of the image", []spec.Mount{vol("in", "/up/x")}, "/run/x=in", ""},
		{"a volume of the image by a link", []spec.Mount{vol("pg", "/var-run/pg"), vol("", "/run/pg")}, "/run/pg=pg", ""},
		{"the same the other way round", []spec.Mount{vol("", "/run/pg"), vol("pg", "/var-run/pg")}, "/run/pg=pg", ""},
		{"one place, two names", []spec.Mount{vol("a", "/run/x"), vol("b", "/var-run/x")}, "", "/run/x and /var-run/x are the same place"},
		{"the root by a link", []spec.Mount{vol("a", "/top")}, "", "is a link to /"},
		{"a link in what is mounted above", []spec.Mount{vol("a", "/var-run"), vol("b", "/var-run/x")}, "/run=a /run/x=b", ""},
		{"not below by its name alone", []spec.Mount{vol("a", "/run/a"), vol("b", "/run/ab/c")}, "/run/a=a /run/ab/c=b", ""},
	} {
		ps, err := arrange(userPlaces(c.mounts), within(root))
		var got []string
		for _, p := range ps {
			got = append(got, p.Destination+"="+p.user.Source)
		}
		if c.err != "" {
			if err == nil || !strings.Contains(err.Error(), c.err) {
				t.Errorf("%s: %v, want %q", c.name, err, c.err)
			}
		} else if strings.Join(got, " ") != c.want || err != nil {
			t.Errorf("%s: %s, %v, want %s", c.name, strings.Join(got, " "), err, c.want)
		}
	}
}

// TestCover: the agent's directories are covered wherever a bind mount shows them, and nowhere
// else.
func TestCover(t *testing.T) {
	node := t.TempDir()
	hidden := filepath.Join(node, "lib/shoal")
	if err := os.MkdirAll(filepath.Join(hidden, "run"), 0o755); err != nil {
		t.Fatal(err)
	}
	e := &Executor{cfg: Config{Hidden: []string{hidden + "/", filepath.Join(hidden, "run")}}}
	bind := func(src, to string) place {
		return place{as: to, user: &spec.Mount{Type: spec.MountBind}, Mount: specs.Mount{Type: "bind", Source: src, Destination: to}}
	}
	for _, c := range []struct {
		name string
		ps   []place
		want string
	}{
		{"above", []place{bind(node, "/host")}, "/host /host/lib/shoal(covered)"},
		{"beside", []place{bind(filepath.Join(node, "li"), "/host")}, "/host"},
		{"twice", []place{bind(node, "/host"), bind(filepath.Join(node, "lib"), "/host/lib")}, "/host /host/lib /host/lib/shoal(covered)"},
		{"over it", []place{bind(node, "/host"), bind("/usr", "/host/lib")}, "/host /host/lib"},
	} {
		var got []string
		for _, p := range cover(c.ps, e.hide) {
			if p.Type == "tmpfs" {
				p.Destination += "(covered)"
			}
			got = append(got, p.Destination)
		}
		if strings.Join(got, " ") != c.want {
			t.Errorf("%s: %v, want %s", c.name, got, c.want)
		}
	}
	for _, src := range []string{hidden, filepath.Join(hidden, "run")} {
		if err := e.bind(&place{}, spec.Mount{Source: src}); err == nil || !strings.Contains(err.Error(), "agent's own") {
			t.Errorf("bind of %s: %v", src, err)
		}
	}
}

func TestAMissingSourceBlamesNoImage(t *testing.T) {
	e := &Executor{cfg: Config{Node: "node2"}}
	err := e.cantStart("api:1", e.bind(&place{}, spec.Mount{Source: filepath.Join(t.TempDir(), "missing")}))
	if text := err.Error(); strings.Count(text, "node2") != 1 || strings.Contains(text, "api:1") || strings.Contains(text, " -v") {
		t.Errorf("got %s", text)
	}
}

func TestSecretTakesThePlaceOfAnImageVolume(t *testing.T) {
	volumes := []string{"/etc/tls.key", "/site.conf/", "/var/run/secrets/pw"}
	b := runtime.Box{Blobs: "/blobs"}
	b.Spec.Image = "web:1"
	b.Spec.Secrets = []spec.BlobRef{{Name: "key", Target: "/etc/tls.key"}, {Name: "pw", Target: "pw"}}
	b.Spec.Configs = []spec.BlobRef{{Name: "site", Target: "site.conf"}}
	b.Spec.Mounts = taskvolumes.Mounts(b.Task, volumes, nil)
	if len(b.Spec.Mounts) != 1 {
		t.Errorf("want only the volume behind a link, got %+v", b.Spec.Mounts)
	}
	link := func(target string) (string, error) { return strings.TrimPrefix(target, "/var"), nil }
	ps, err := arrange(append(ownPlaces(b), userPlaces(b.Mounts())...), link)
	if err != nil {
		t.Fatal(err)
	}
	for _, p := range ps {
		if p.user != nil {
			t.Errorf("a volume hides %s", p.Destination)
		}
	}
}

func TestAMissingSubpathBlamesNoImage(t *testing.T) {
	e := &Executor{cfg: Config{Node: "node2"}}
	_, _, err := e.subpath(volume.Volume{Name: "data", Path: t.TempDir()}, "missing")
	if text := e.cantStart("api:1", err).Error(); !strings.Contains(text, "node2") || strings.Contains(text, "api:1") {
		t.Errorf("got %s", text)
	}
}
