package spec

import (
	"reflect"
	"strings"
	"testing"
)

func TestParseMounts(t *testing.T) {
	for _, c := range []struct {
		fn   func(string) (Mount, error)
		in   string
		want Mount
		err  string
	}{
		{ParseMount, "type=bind,src=/a,dst=/b,ro", Mount{Type: MountBind, Source: "/a", Target: "/b", ReadOnly: true}, ""},
		{ParseMount, "source=data,target=/d,volume-nocopy", Mount{Type: MountVolume, Source: "data", Target: "/d", NoCopy: true}, ""},
		{ParseMount, "type=tmpfs,target=/t,tmpfs-size=1m,tmpfs-mode=700", Mount{Type: MountTmpfs, Target: "/t", Size: 1 << 20, Mode: 0o700}, ""},
		{ParseMount, "type=bind,src=a,dst=/b", Mount{}, "absolute path"},
		{ParseMount, "type=nfs,dst=/b", Mount{}, "use bind, volume or tmpfs"},
		{ParseMount, "type=volume", Mount{}, "no target"},
		{ParseMount, "dst=/", Mount{}, "container's root"},
		{ParseMount, "dst=/x,colour=red", Mount{}, "colour"},
		{ParseMount, "type=bind,src=/a,dst=/b//c/,readonly,bind-recursive=readonly", Mount{Type: MountBind, Source: "/a", Target: "/b/c", ReadOnly: true, Recursive: RecursiveReadOnly}, ""},
		{ParseMount, "type=bind,src=/a,dst=/b,bind-recursive=enabled", Mount{Type: MountBind, Source: "/a", Target: "/b"}, ""},
		{ParseMount, "type=bind,src=/a,dst=/b,bind-nonrecursive", Mount{Type: MountBind, Source: "/a", Target: "/b", Recursive: RecursiveDisabled}, ""},
		{ParseMount, "type=bind,src=/a,dst=/b,bind-recursive=readonly", Mount{}, "add readonly"},
		{ParseMount, "type=bind,src=/a,dst=/b,ro,bind-recursive=readonly,bind-propagation=rslave", Mount{}, "needs bind-propagation=rprivate"},
		{ParseMount, "type=bind,src=/a,dst=/b,bind-recursive=no", Mount{}, "enabled, disabled, writable or readonly"},
		{ParseMount, "dst=/b,bind-recursive=disabled", Mount{}, "needs type=bind"},
		{ParseMount, `src=nfs,dst=/b,volume-opt=type=nfs,volume-opt=device=:/exports/a,"volume-opt=o=addr=192.0.2.1,ro"`,
			Mount{Type: MountVolume, Source: "nfs", Target: "/b", DriverOpts: map[string]string{"type": "nfs", "device": ":/exports/a", "o": "addr=192.0.2.1,ro"}}, ""},
		{ParseMount, "src=data,dst=/b,volume-subpath=a/b", Mount{Type: MountVolume, Source: "data", Target: "/b", Subpath: "a/b"}, ""},
		{ParseMount, "src=data,dst=/b,volume-subpath=../b", Mount{}, "without '..'"},
		{ParseMount, "type=tmpfs,dst=/b,volume-opt=type=nfs", Mount{}, "need type=volume"},
		{ParseMount, "src=data,dst=/b,volume-driver=../x", Mount{}, "use local, or the name of a volume plugin"},
		{ParseMount, "src=data,dst=/b,volume-driver=rexray", Mount{Type: MountVolume, Source: "data", Target: "/b", Driver: "rexray"}, ""},
		{ParseVolume, "/data", Mount{Type: MountVolume, Target: "/data"}, ""},
		{ParseVolume, "/h:/c:ro,rslave", Mount{Type: MountBind, Source: "/h", Target: "/c", ReadOnly: true, Propagation: "rslave", CreateSrc: true}, ""},
		{ParseVolume, "name:/c", Mount{Type: MountVolume, Source: "name", Target: "/c"}, ""},
		{ParseVolume, "pg:/var/lib/db/", Mount{Type: MountVolume, Source: "pg", Target: "/var/lib/db"}, ""},
		{ParseVolume, "a:b:c:d", Mount{}, "want"},
		{ParseVolume, "x:/c", Mount{}, "two or more"},
		{ParseTmpfs, "/run:size=64k,exec", Mount{Type: MountTmpfs, Target: "/run", Size: 64 << 10, Options: []string{"exec"}}, ""},
		{ParseTmpfs, "/run/../run/", Mount{Type: MountTmpfs, Target: "/run"}, ""},
		{ParseTmpfs, "run", Mount{}, "absolute"},
	} {
		got, err := c.fn(c.in)
		if c.err != "" {
			if err == nil || !strings.Contains(err.Error(), c.err) {
				t.Errorf("%s: %v, want %q", c.in, err, c.err)
			}
			continue
		}
		if err != nil || !reflect.DeepEqual(got, c.want) {
			t.Errorf("%s: %+v, %v; want %+v", c.in, got, err, c.want)
		}
	}
}

func TestVolumeOptions(t *testing.T) {
	for _, c := range []struct{ kind, device, o, err string }{
		{"nfs", ":/exports/a", "addr=nfs.example.com,rw,nfsvers=4", ""},
		{"nfs4", "[2001:db8::1]:/a", "", ""},
		{"nfs", "/a", "addr=192.0.2.1", "want :/PATH"},
		{"nfs", ":/a", "rw", "add o=addr=SERVER"},
		{"cifs", "//files/share", "username=a,password=b", ""},
		{"tmpfs", "tmpfs", "size=100m,uid=1000", ""},
		{"none", "/srv/data", "bind", ""},
		{"none", "/srv/data", "", "needs o=bind"},
		{"none", "srv", "bind", "absolute path"},
		{"ext4", "/dev/sdb1", "", ""},
		{"overlay", "overlay", "lowerdir=/", "type=overlay is not supported"},
		{"", "/dev/sdb1", "", "need both type and device"},
		{"nfs", "", "addr=192.0.2.1", "need both type and device"},
	} {
		opts := map[string]string{}
		for k, v := range map[string]string{"type": c.kind, "device": c.device, "o": c.o} {
			if v != "" {
				opts[k] = v
			}
		}
		if err := ValidateVolumeOptions(opts); c.err == "" && err != nil || c.err != "" && (err == nil || !strings.Contains(err.Error(), c.err)) {
			t.Errorf("%v: %v, want %q", opts, err, c.err)
		}
	}
	for opts, want := range map[string]string{"size": "size=…", "color": "unknown"} {
		if err := ValidateVolumeOptions(map[string]string{opts: "1"}); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: %v, want %q", opts, err, want)
		}
	}
	for opts, want := range map[[2]string][2]string{{":/a", "ro,addr=h"}: {"h", "/a"}, {"h:/a:b", ""}: {"h", "/a:b"}, {"[::1]:/a", ""}: {"::1", "/a"}} {
		if server, dir := VolumeServer(map[string]string{"type": "nfs", "device": opts[0], "o": opts[1]}); server != want[0] || dir != want[1] {
			t.Errorf("%q: %q, %q, want %q", opts, server, dir, want)
		}
	}
}
