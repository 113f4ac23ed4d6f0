package volume

import (
	"archive/tar"
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/shoalnet/shoal/internal/testkit/needtest"
)

// tree makes files of every kind in a directory.
func tree(t *testing.T, dir string) {
	t.Helper()
	old := time.Unix(1_500_000_000, 123_456_789)
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	in := func(name string) string { return filepath.Join(dir, name) }
	must(os.MkdirAll(in("sub/deep"), 0o750))
	must(os.WriteFile(in("sub/file"), []byte("text\n"), 0o640))
	must(os.Link(in("sub/file"), in("again")))
	must(os.Symlink("sub/file", in("link")))
	must(os.Symlink("/nowhere/at/all", in("dangling")))
	must(unix.Mkfifo(in("fifo"), 0o600))
	must(os.WriteFile(in(strings.Repeat("long", 60)), nil, 0o600))
	f, err := os.Create(in("sparse"))
	must(err)
	must(f.Truncate(32 << 20))
	for _, at := range []int64{5 << 20, 20 << 20} {
		_, err = f.WriteAt([]byte("data in the middle"), at)
		must(err)
	}
	must(f.Close())
	must(os.Truncate(in("sparse"), 32<<20+17))
	must(os.WriteFile(in("hole"), nil, 0o600))
	must(os.Truncate(in("hole"), 1<<20))
	if os.Getuid() == 0 {
		must(os.Lchown(in("link"), 1234, 5678))
		must(os.Chown(in("sub/file"), 70_000, 3_000_000))
		must(os.Chown(in("sub"), 999, 999))
		must(unix.Mknod(in("null"), unix.S_IFCHR|0o666, int(unix.Mkdev(1, 3))))
	}
	must(unix.Chmod(in("sub/file"), 0o4755))
	must(unix.Chmod(in("sub"), 0o2775))
	if err := unix.Setxattr(in("sub/file"), "user.note", []byte("a=b\x00c"), 0); err != nil && !errors.Is(err, unix.EOPNOTSUPP) {
		t.Fatal(err)
	}
	for _, n := range []string{"sparse", "sub/file", "link", "fifo", "sub/deep", "sub", "."} {
		ts := unix.NsecToTimespec(old.UnixNano())
		must(unix.UtimesNanoAt(unix.AT_FDCWD, in(n), []unix.Timespec{ts, ts}, unix.AT_SYMLINK_NOFOLLOW))
	}
}

// listing describes all files below a directory: whatever Export keeps, and how much of the
// disk they take.
func listing(t *testing.T, dir string) string {
	t.Helper()
	var out strings.Builder
	inodes := map[uint64]string{}
	err := filepath.WalkDir(dir, func(p string, d fs.DirEntry, err error) error {
		if err != nil {
			return err
		}
		var st unix.Stat_t
		if err := unix.Lstat(p, &st); err != nil {
			return err
		}
		rel, _ := filepath.Rel(dir, p)
		fmt.Fprintf(&out, "%s mode=%o owner=%d:%d dev=%x time=%d.%d", rel, st.Mode, st.Uid, st.Gid, st.Rdev, st.Mtim.Sec, st.Mtim.Nsec)
		switch {
		case d.Type()&fs.ModeSymlink != 0:
			to, _ := os.Readlink(p)
			fmt.Fprintf(&out, " to=%s", to)
		case d.Type().IsRegular():
			sum, err := exec.Command("sha256sum", p).Output()
			if err != nil {
				return err
			}
			note := make([]byte, 100)
			n, _ := unix.Getxattr(p, "user.note", note)
			fmt.Fprintf(&out, " size=%d small=%t note=%q sum=%.12s same=%s", st.Size, st.Blocks*512 < 1<<20, note[:max(n, 0)], sum, inodes[st.Ino])
			inodes[st.Ino] = rel
		}
		out.WriteByte('\n')
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
	return out.String()
}

// TestArchive: what was exported and imported is the same in every respect, and GNU tar reads
// and writes the same archives.
func TestArchive(t *testing.T) {
	from := t.TempDir()
	tree(t, from)
	want := listing(t, from)
	var archive bytes.Buffer
	if err := Export(t.Context(), from, &archive); err != nil {
		t.Fatal(err)
	}
	if archive.Len() > 1<<20 {
		t.Errorf("the archive has %d bytes: holes are in it", archive.Len())
	}
	for _, c := range []struct {
		name string
		in   func(to string) error
	}{
		{"import", func(to string) error { return Import(t.Context(), to, bytes.NewReader(archive.Bytes())) }},
		{"copy", func(to string) error { return Copy(t.Context(), from, to) }},
		{"GNU tar reads it", func(to string) error {
			cmd := exec.Command("tar", "-x", "--xattrs", "--same-owner", "-p", "-f", "-", "-C", to)
			cmd.Stdin = bytes.NewReader(archive.Bytes())
			out, err := cmd.CombinedOutput()
			if err != nil {
				return fmt.Errorf("%w: %s", err, out)
			}
			return nil
		}},
		{"GNU tar writes it", func(to string) error {
			out, err := exec.Command("tar", "-c", "-z", "-S", "--format=posix", "--xattrs", "-f", "-", "-C", from, ".").Output()
			if err != nil {
				return err
			}
			return Import(t.Context(), to, bytes.NewReader(out))
		}},
	} {
		to := t.TempDir()
		if err := c.in(to); err != nil {
			t.Errorf("%s: %v", c.name, err)
			continue
		}
		if got := listing(t, to); got != want {
			t.Errorf("%s: got\n%s\nwant\n%s", c.name, got, want)
		}
	}
}

// TestImportRefuses: half an archive, none, and one that leads out of the volume.
func TestImportRefuses(t *testing.T) {
	outside := t.TempDir()
	pack := func(hs ...tar.Header) []byte {
		var b bytes.Buffer
		w := tar.NewWriter(&b)
		for _, h := range hs {
			h.Mode, h.Uid, h.Gid = 0o644, os.Getuid(), os.Getgid()
			if err := w.WriteHeader(&h); err != nil {
				t.Fatal(err)
			}
			if _, err := w.Write(bytes.Repeat([]byte("x"), int(h.Size))); err != nil {
				t.Fatal(err)
			}
		}
		if err := w.Close(); err != nil {
			t.Fatal(err)
		}
		return b.Bytes()
	}
	whole := pack(tar.Header{Name: "a", Size: 1000}, tar.Header{Name: "b", Size: 512})
	for name, b := range map[string][]byte{"nothing": nil, "text": []byte(strings.Repeat("no archive ", 100)), "half a file": whole[:1000], "one file of two": whole[:1536], "no end": whole[:len(whole)-1024]} {
		if err := Import(t.Context(), t.TempDir(), bytes.NewReader(b)); !errors.Is(err, ErrArchive) {
			t.Errorf("%s: %v, want ErrArchive", name, err)
		}
	}
	for name, b := range map[string][]byte{
		"by a link":      pack(tar.Header{Name: "out", Typeflag: tar.TypeSymlink, Linkname: outside}, tar.Header{Name: "out/file", Size: 1}),
		"by a hard link": pack(tar.Header{Name: "out", Typeflag: tar.TypeSymlink, Linkname: filepath.Dir(outside)}, tar.Header{Name: "x", Typeflag: tar.TypeLink, Linkname: "out/" + filepath.Base(outside)}),
	} {
		if err := Import(t.Context(), t.TempDir(), bytes.NewReader(b)); err == nil {
			t.Errorf("%s: no error", name)
		}
	}
	to := t.TempDir()
	if err := Import(t.Context(), to, bytes.NewReader(pack(tar.Header{Name: "../../../up", Size: 1}))); err != nil {
		t.Error(err)
	} else if _, err := os.Stat(filepath.Join(to, "up")); err != nil {
		t.Error(err)
	}
	if es, err := os.ReadDir(outside); err != nil || len(es) > 0 {
		t.Errorf("outside: %v, %v", es, err)
	}
}

// TestFill: who uses a new volume finds it complete, however many begin at once and however
// the copy before ended.
func TestFill(t *testing.T) {
	image := t.TempDir()
	for i := range 200 {
		if err := os.WriteFile(filepath.Join(image, fmt.Sprint(i)), []byte("x"), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	if err := os.Chmod(image, 0o710); err != nil {
		t.Fatal(err)
	}
	s := &Store{Dir: t.TempDir()}
	var fills atomic.Int32
	copyAll := func(ctx context.Context, to string) (bool, error) { fills.Add(1); return true, Copy(ctx, image, to) }
	complete := func(v Volume) {
		t.Helper()
		es, err := os.ReadDir(v.Path)
		fi, serr := os.Stat(v.Path)
		if err != nil || serr != nil || len(es) != 200 || fi.Mode().Perm() != 0o710 {
			t.Errorf("%s has %d files, mode %v, %v %v", v.Name, len(es), fi.Mode(), err, serr)
		}
	}
	var wg sync.WaitGroup
	for range 8 {
		wg.Go(func() {
			v, release, err := s.Use(t.Context(), Volume{Name: "data"}, copyAll)
			if err != nil {
				t.Error(err)
				return
			}
			defer release()
			complete(v)
			if err := s.Remove("data"); !errors.Is(err, ErrInUse) {
				t.Errorf("remove while a task starts with it: %v", err)
			}
		})
	}
	wg.Wait()
	if n := fills.Load(); n != 1 {
		t.Errorf("filled %d times", n)
	}

	// A copy that fails leaves nothing; one that an agent was killed at is done again, or
	// completed.
	full := func(ctx context.Context, to string) (bool, error) {
		return true, errors.Join(os.WriteFile(filepath.Join(to, "0"), nil, 0o600), syscall.ENOSPC)
	}
	if _, _, err := s.Use(t.Context(), Volume{Name: "other"}, full); !errors.Is(err, syscall.ENOSPC) || !strings.Contains(err.Error(), "fill volume other") {
		t.Errorf("on a full disk: %v", err)
	}
	if _, err := s.Get("other"); !errors.Is(err, ErrNotFound) {
		t.Errorf("after that: %v", err)
	}
	for name, killed := range map[string]func(dir string) error{
		"while copying": func(dir string) error {
			return errors.Join(os.Mkdir(filepath.Join(dir, partDir), 0o700), os.WriteFile(filepath.Join(dir, partDir, "0"), nil, 0o600))
		},
		"while moving": func(dir string) error {
			whole := filepath.Join(dir, wholeDir)
			return errors.Join(os.Mkdir(whole, 0o700), Copy(t.Context(), image, whole), os.Rename(filepath.Join(whole, "7"), filepath.Join(dir, dataDir, "7")))
		},
	} {
		if _, _, err := s.Create("killed", nil, ""); err != nil {
			t.Fatal(err)
		}
		if err := killed(s.path("killed")); err != nil {
			t.Fatal(err)
		}
		v, release, err := s.Use(t.Context(), Volume{Name: "killed"}, copyAll)
		if err != nil {
			t.Fatalf("%s: %v", name, err)
		}
		complete(v)
		release()
		if es, _ := os.ReadDir(s.path("killed")); len(es) != 2 {
			t.Errorf("%s: left: %v", name, es)
		}
		if err := s.Remove("killed"); err != nil {
			t.Error(err)
		}
	}
	if _, err := s.Get("killed"); !errors.Is(err, ErrNotFound) || len(s.locks) != 0 {
		t.Errorf("in the end: %v, %d locks", err, len(s.locks))
	}
}

// TestReplace: a backup that is restored takes the place of all that was there, or of nothing.
func TestReplace(t *testing.T) {
	from := t.TempDir()
	tree(t, from)
	var archive bytes.Buffer
	if err := Export(t.Context(), from, &archive); err != nil {
		t.Fatal(err)
	}
	s := &Store{Dir: t.TempDir()}
	v, _, err := s.Create("data", nil, "")
	if err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(filepath.Join(v.Path, "old"), []byte("old"), 0o600); err != nil {
		t.Fatal(err)
	}
	before := listing(t, v.Path)
	if err := s.Replace(t.Context(), "data", io.LimitReader(&archive, 5000), nil); !errors.Is(err, ErrArchive) {
		t.Errorf("half an archive: %v", err)
	}
	users := func(context.Context) ([]string, error) { return []string{"web.1"}, nil }
	if err := s.Replace(t.Context(), "data", &archive, users); !errors.Is(err, ErrInUse) || !strings.Contains(err.Error(), "web.1") {
		t.Errorf("in use: %v", err)
	}
	if now := listing(t, v.Path); now != before {
		t.Errorf("after two failures: %s\nwant %s", now, before)
	}
	archive.Reset()
	if err := Export(t.Context(), from, &archive); err != nil {
		t.Fatal(err)
	}
	if err := s.Replace(t.Context(), "data", &archive, nil); err != nil {
		t.Fatal(err)
	}
	if got, want := listing(t, v.Path), listing(t, from); got != want {
		t.Errorf("restored: %s\nwant %s", got, want)
	}
}

// TestOptions: a volume with options is what they say, for as long as it is used, and is never
// emptied with its record.
func TestOptions(t *testing.T) {
	s := &Store{Dir: t.TempDir(), Hidden: []string{"/nonexistent"}}
	dir := t.TempDir()
	if err := os.WriteFile(filepath.Join(dir, "file"), []byte("x"), 0o600); err != nil {
		t.Fatal(err)
	}
	bind := map[string]string{"type": "none", "o": "bind", "device": dir}
	v, release, err := s.Use(t.Context(), Volume{Name: "bound", Options: bind}, nil)
	if err != nil || v.Path != dir {
		t.Fatalf("%+v, %v", v, err)
	}
	release()
	if _, _, err := s.CreateWith(Volume{Name: "bound", Options: map[string]string{"type": "tmpfs", "device": "tmpfs"}}); err == nil || !strings.Contains(err.Error(), "other options") {
		t.Errorf("other options: %v", err)
	}
	if old, made, err := s.Create("bound", nil, ""); err != nil || made || old.Path != dir {
		t.Errorf("by its name: %+v, %t, %v", old, made, err)
	}
	if err := s.Remove("bound"); err != nil {
		t.Error(err)
	}
	if _, err := os.Stat(filepath.Join(dir, "file")); err != nil {
		t.Errorf("removed with the volume: %v", err)
	}
	_, _, err = s.Use(t.Context(), Volume{Name: "nfs", Options: map[string]string{"type": "nfs", "device": ":/x", "o": "addr=127.0.0.1,port=1"}}, nil)
	if err == nil || !strings.Contains(err.Error(), "can't connect to the server") {
		t.Errorf("no server: %v", err)
	}
	needtest.Root(t)
	memory := Volume{Name: "memory", Options: map[string]string{"type": "tmpfs", "device": "tmpfs", "o": "size=1m,mode=1770"}}
	t.Cleanup(func() { _ = unmount(s.data("memory")) })
	first, release1, err := s.Use(t.Context(), memory, func(_ context.Context, to string) (bool, error) {
		return true, errors.Join(os.WriteFile(filepath.Join(to, "seed"), []byte("x"), 0o600), os.Chmod(to, 0o1770))
	})
	if err != nil {
		t.Fatal(err)
	}
	second, release2, err := s.Use(t.Context(), Volume{Name: "memory"}, nil)
	if err != nil {
		t.Fatal(err)
	}
	var fs unix.Statfs_t
	if err := unix.Statfs(second.Path, &fs); err != nil || fs.Type != unix.TMPFS_MAGIC || fs.Blocks*uint64(fs.Bsize) != 1<<20 || first.Path != second.Path {
		t.Errorf("%+v, %v", fs, err)
	}
	if es, err := os.ReadDir(second.Path); err != nil || len(es) != 1 || es[0].Name() != "seed" {
		t.Errorf("in it: %v, %v", es, err)
	}
	nobody := func(context.Context) ([]string, error) { return nil, nil }
	release1()
	if err := s.Idle(t.Context(), "memory", nobody); err != nil {
		t.Error(err)
	}
	if on, _ := isMounted(second.Path); !on {
		t.Error("it is unmounted while a task starts with it")
	}
	release2()
	if err := s.Idle(t.Context(), "memory", nobody); err != nil {
		t.Error(err)
	}
	if on, _ := isMounted(second.Path); on {
		t.Error("it is mounted though nobody has it")
	}
}
