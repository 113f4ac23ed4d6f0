package integration

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/shoalnet/shoal/internal/lab"
	"github.com/shoalnet/shoal/internal/testkit/imagefile"
)

// boxWith makes an image of busybox with further files and volumes.
func boxWith(t *testing.T, busybox string, volumes []string, files ...imagefile.File) anImage {
	t.Helper()
	b, err := os.ReadFile(busybox)
	if err != nil {
		t.Fatal(err)
	}
	vols := map[string]any{}
	for _, v := range volumes {
		vols[v] = map[string]any{}
	}
	layer := []imagefile.File{{Name: "bin", Mode: 0o755}, {Name: "bin/busybox", Mode: 0o755, Data: b}, {Name: "bin/sh", Link: "busybox"}}
	i, err := imagefile.New("amd64", map[string]any{"Entrypoint": []string{"/bin/sh", "-c"}, "Env": []string{"PATH=/bin"}, "Volumes": vols}, append(layer, files...)...)
	if err != nil {
		t.Fatal(err)
	}
	return anImage{i}
}

// TestMounts: what is mounted in a container is at its place, whatever else is mounted above
// it, below it, or at the same place under another name.
func TestMounts(t *testing.T) {
	long(t)
	t.Parallel()
	s := own(t, "mo", lab.Options{Nodes: 1, Containers: true})
	dir := func(name string) imagefile.File { return imagefile.File{Name: name, Mode: 0o755} }
	image := boxWith(t, needContainers(t), []string{"/var/www/html", "/var/lib/db", "/run/cache"},
		dir("var"), dir("var/www"), dir("var/www/html"), imagefile.File{Name: "var/www/html/index", Mode: 0o644, Data: []byte("image\n")},
		dir("var/lib"), dir("var/lib/db"), dir("run"), imagefile.File{Name: "var/run", Link: "/run"}, imagefile.File{Name: "out", Link: "../../../../../../srv"}, dir("srv"),
		dir("etc"), imagefile.File{Name: "etc/passwd", Mode: 0o644, Data: []byte("root:x:0:0:root:/root:/bin/sh\n")}, imagefile.File{Name: "etc/group", Mode: 0o644, Data: []byte("root:x:0:\n")},
		imagefile.File{Name: "etc/conf", Mode: 0o644, Data: []byte("image\n")}).archive(t, "box:1")
	s.ok("node1", "shoal image load -i %s", image)
	file := filepath.Join(t.TempDir(), "file")
	if err := os.WriteFile(file, []byte("one file\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	for _, c := range []struct{ flags, program, want string }{
		// Below a volume of the image, and at its place by another name; one volume in another,
		// whichever is named first, by a link that would lead out of the container.
		{"-v data:/var/www/html/data -v pg:/var/lib/db/ -v cache:/var/run/cache -v inner:/out/a/b -v outer:/srv/a",
			"cat /var/www/html/index; for d in /var/www/html/data /var/lib/db /run/cache /srv/a/b /srv/a; do echo $d > $d/x; done", "image"},
		// The directory of files that are Shoal's, read-only or not; a file; a root that is read-only.
		{"-v etc:/etc -v " + file + ":/etc/conf --read-only -v data:/new/place", "cat /etc/conf /new/place/x; grep -c . /etc/hostname; touch /x 2>&1 | grep -o Read-only", "one file\n/var/www/html/data\n1\nRead-only"},
		{"-v etc:/etc:ro -v data:/srv:ro -v pg:/srv/new/place", "cat /srv/x /srv/new/place/x; grep -c . /etc/hostname; touch /srv/y 2>&1 | grep -o Read-only", "/var/www/html/data\n/var/lib/db\n1\nRead-only"},
	} {
		r := s.on("node1", append(words("shoal run --rm "+c.flags), "box:1", c.program)...)
		if got := strings.TrimSpace(r.out); r.code != 0 || got != c.want {
			t.Errorf("run %s: %s: exit status %d, %q, want %q\n%s", c.flags, c.program, r.code, got, c.want, r.err)
		}
	}
	for volume, want := range map[string]string{"data": "/var/www/html/data", "pg": "/var/lib/db", "cache": "/run/cache", "inner": "/srv/a/b", "outer": "/srv/a"} {
		if b, err := os.ReadFile(filepath.Join(s.dataDir("node1"), "volumes", volume, "_data/x")); err != nil || strings.TrimSpace(string(b)) != want {
			t.Errorf("in volume %s: %q, %v, want %q", volume, b, err, want)
		}
	}
	s.fails("node1", "/run/x and /var/run/x are the same place", "shoal run --rm -v data:/var/run/x -v pg:/run/x box:1 true")

	// Secrets and configs below what is mounted.
	for name, data := range map[string]string{"secret": "hush", "config": "set"} {
		if r := s.in(data, "node1", "shoal", name, "create", "one", "-"); r.code != 0 {
			t.Fatal(r.err)
		}
	}
	s.ok("node1", "shoal svc create --name web --tmpfs /run --secret one --mount source=data,target=/data,readonly --config source=one,target=/data/new/conf --mount source=etc,target=/etc box:1 'sleep 1000'")
	if got := s.ok("node1", "shoal exec web.1 /bin/sh -c 'cat /run/secrets/one /data/new/conf /data/x /etc/conf'"); got != "hushset/var/www/html/data\nimage" {
		t.Errorf("in the service: %q", got)
	}
	s.ok("node1", "shoal svc update --mount-rm /data/ web")
	if got := s.ok("node1", "shoal exec web.1 /bin/sh -c 'cat /proc/mounts'"); strings.Contains(got, " /data ") {
		t.Errorf("it still has /data:\n%s", got)
	}
	s.ok("node1", "shoal svc rm web")
	s.eventually(30*time.Second, s.containersLeft)
	// The replica's three volumes without a name stay. Those of 'run --rm' are gone.
	all := strings.Fields(s.ok("node1", "shoal volume ls -q"))
	named := slices.DeleteFunc(slices.Clone(all), func(name string) bool { return len(name) == 64 })
	if strings.Join(named, " ") != "cache data etc inner outer pg" || len(all) != len(named)+3 {
		t.Errorf("volumes: %q", all)
	}
}

// testVolumes: replicas that start with a new volume find all of the image's files in it, what
// is read-only is so with all that is below, volumes have options, and a backup is whole.
func testVolumes(t *testing.T, s site) {
	files := []imagefile.File{{Name: "seed", Mode: 0o750}}
	const many = 3000
	for i := range many {
		files = append(files, imagefile.File{Name: fmt.Sprintf("seed/%d", i), Mode: 0o640, Data: []byte("x")})
	}
	image := boxWith(t, needContainers(t), nil, files...).archive(t, "box:1")
	for _, n := range []string{"node1", "node2"} {
		s.ok("node1", "shoal image load -i %s --node %s", image, n)
	}

	s.ok("node1", "shoal svc create --name many --replicas 4 --constraint node.hostname==node1 --mount source=shared,target=/seed box:1 'ls /seed | busybox wc -l; exec sleep 1000'")
	s.eventually(20*time.Second, func() error {
		out := s.on("node1", "shoal", "svc", "logs", "--raw", "many").out
		if got := strings.Fields(out); len(got) != 4 || slices.ContainsFunc(got, func(n string) bool { return n != fmt.Sprint(many) }) {
			return fmt.Errorf("files at the start: %q, want four times %d", got, many)
		}
		return nil
	})
	s.fails("node1", "volume shared is used by task many.", "shoal volume rm shared")

	// Backup of what a service has that is stopped, and restore on another node.
	data := filepath.Join(s.dataDir("node1"), "volumes/shared/_data")
	for _, err := range []error{os.Truncate(filepath.Join(data, "0"), 1<<30), os.Chown(filepath.Join(data, "1"), 7, 8), os.Link(filepath.Join(data, "2"), filepath.Join(data, "two"))} {
		if err != nil {
			t.Fatal(err)
		}
	}
	if r := s.in("", "node1", "shoal", "volume", "import", "shared"); r.code == 0 || !strings.Contains(r.err, "is used by task many.") {
		t.Errorf("import while it is used: %+v", r)
	}
	s.ok("node1", "shoal svc scale many=0")
	backup := filepath.Join(t.TempDir(), "backup.tar")
	if r := s.on("node1", "sh", "-c", "shoal volume export shared > "+backup+" && shoal volume import --node node2 copy < "+backup); r.code != 0 {
		t.Fatal(r.err)
	}
	list := func(dir string) string {
		out, err := exec.Command("find", dir, "-type", "d", "-printf", "%P %m %U:%G %T@\n", // whose size is the file system's affair
			"-o", "-printf", "%P %m %U:%G %s %b %n %T@ %l\n").Output()
		if err != nil {
			t.Fatal(err)
		}
		lines := strings.Split(string(out), "\n")
		slices.Sort(lines)
		return strings.Join(lines, "\n")
	}
	if got, want := list(filepath.Join(s.dataDir("node2"), "volumes/copy/_data")), list(data); got != want || len(want) < many {
		t.Errorf("restored:\n%.500s\nwant\n%.500s", got, want)
	}
	s.fails("node1", "not a complete tar archive", "shoal volume import --node node2 copy /dev/null")
	s.ok("node1", "shoal svc rm many")

	// A file system below a read-only mount.
	outer := t.TempDir()
	if err := os.MkdirAll(filepath.Join(outer, "inner"), 0o755); err != nil {
		t.Fatal(err)
	}
	if err := syscall.Mount("tmpfs", filepath.Join(outer, "inner"), "tmpfs", 0, "size=1m"); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = syscall.Unmount(filepath.Join(outer, "inner"), syscall.MNT_DETACH) })
	got := s.ok("node1", "shoal run --rm --mount type=bind,source=%s,target=/a,readonly --mount type=bind,source=%s,target=/b,readonly,bind-recursive=writable "+
		"--mount source=mem,target=/mem,volume-opt=type=tmpfs,volume-opt=device=tmpfs,volume-opt=o=size=1m --mount source=shared,target=/sub,volume-subpath=two "+
		"box:1 'for d in /a /a/inner /b /b/inner /mem; do touch $d/x 2>/dev/null && echo $d; done; busybox grep -c size=1024k /proc/mounts; cat /sub'", outer, outer)
	if got != "/b/inner\n/mem\n3\nx" {
		t.Errorf("writable: %q, want /b/inner and /mem, three file systems, and a file", got)
	}
	s.eventually(10*time.Second, func() error {
		if b, err := os.ReadFile("/proc/mounts"); err != nil || strings.Contains(string(b), "volumes/mem/_data") {
			return fmt.Errorf("volume mem is still mounted: %v", err)
		}
		return nil
	})
	s.fails("node1", "volume plugin rexray is not on this node", "shoal volume create --driver rexray x1")
	s.fails("node1", "volume mem is there with other options", "shoal volume create --opt type=tmpfs --opt device=tmpfs mem")
	s.fails("node1", "can't connect to the server", "shoal run --rm --mount 'source=nfs,target=/x,volume-opt=type=nfs,volume-opt=device=127.0.0.1:/x,volume-opt=o=port=1' box:1 true")
}
