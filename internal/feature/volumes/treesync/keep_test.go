package treesync

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/shoalnet/shoal/internal/kernel/inodeflags"
	"github.com/shoalnet/shoal/internal/testkit/needtest"
)

// mounted returns the root of a new, empty file system.
func mounted(t *testing.T, kind, options string) string {
	needRoot(t)
	dir, device := t.TempDir(), kind
	run := func(args ...string) {
		if out, err := exec.Command(args[0], args[1:]...).CombinedOutput(); err != nil {
			t.Fatalf("%v: %v: %s", args, err, out)
		}
	}
	if kind != "tmpfs" && kind != "ramfs" {
		needtest.Programs(t, "mkfs."+kind)
		device, options = filepath.Join(t.TempDir(), "disk"), "loop"
		must(t, os.WriteFile(device, nil, 0o600), os.Truncate(device, 320<<20))
		run("mkfs."+kind, "-q", device)
	}
	run("mount", "-t", kind, "-o", options, device, dir)
	t.Cleanup(func() { must(t, unix.Unmount(dir, unix.MNT_DETACH)) })
	must(t, os.RemoveAll(filepath.Join(dir, "lost+found")))
	return dir
}

func flagsOf(t fataler, path string) inodeflags.Flags {
	f, err := os.Open(path)
	must(t, err)
	defer f.Close()
	flags, err := inodeflags.Get(f)
	must(t, err)
	return flags
}

func chattr(path string, flags inodeflags.Flags) error {
	f, err := os.Open(path)
	if err != nil {
		return err
	}
	return errors.Join(inodeflags.Change(f, flags, flags), f.Close())
}

func TestKeepsAttributesAndFlags(t *testing.T) {
	t.Parallel()
	from := filepath.Join(mounted(t, "ext4", ""), "v")
	in := func(name string) string { return filepath.Join(from, name) }
	must(t, os.MkdirAll(in("dir"), 0o755), os.WriteFile(in("dir/fixed"), []byte("1"), 0o600), os.Link(in("dir/fixed"), in("hard")),
		os.WriteFile(in("log"), []byte("1"), 0o600), os.Symlink("caf\xe9", in("soft")),
		unix.Setxattr(in("dir"), "system.posix_acl_default", defaultACL, 0), unix.Setxattr(in("log"), "system.posix_acl_access", defaultACL, 0))
	for _, name := range []string{"security.NTACL", "security.selinux", "security.caf\xe9", "trusted.overlay.x"} {
		must(t, unix.Setxattr(in("log"), name, []byte("a"), 0), unix.Lsetxattr(in("soft"), name, []byte("b"), 0))
	}
	must(t, chattr(in("dir/fixed"), inodeflags.Immutable|inodeflags.NoDump), chattr(in("log"), inodeflags.Append|inodeflags.Sync),
		chattr(in("dir"), inodeflags.Immutable|inodeflags.NoAtime), chattr(from, inodeflags.Append))
	for _, kind := range []string{"xfs", "btrfs", "ext4"} { // each copy is the next source
		r := &Receiver{Dir: filepath.Join(mounted(t, kind, ""), "v")}
		must(t, os.Mkdir(r.Dir, 0o700))
		// The last round is repeated if its answer is lost, or the agent is killed.
		for i, last := range []bool{false, true, true, true} {
			log, err := os.OpenFile(in("log"), os.O_WRONLY|os.O_APPEND, 0)
			must(t, err)
			_, err = log.WriteString("more")
			if must(t, err, log.Close()); i == 3 {
				r = &Receiver{Dir: r.Dir}
			}
			_, err = oneRound(from, r, last, 0)
			if must(t, err); last {
				wantSame(t, from, r.Dir)
			}
		}
		must(t, inodeflags.RemoveAll(from))
		from = r.Dir
	}
	if got := flagsOf(t, in("dir/fixed")).String(); got != "id" {
		t.Errorf("the last copy has the flags %q", got)
	}
}

func TestWhatCantBeKeptFailsTheFirstRound(t *testing.T) {
	t.Parallel()
	disk := mounted(t, "ext4", "")
	for want, change := range map[string]func(path string) error{
		"attribute security.NTACL": func(path string) error { return unix.Setxattr(path, "security.NTACL", []byte("a"), 0) },
		`flags to "i"`:             func(path string) error { return chattr(path, inodeflags.Immutable) },
	} {
		from, err := os.MkdirTemp(disk, "")
		must(t, err, os.WriteFile(filepath.Join(from, "a"), nil, 0o600), change(filepath.Join(from, "a")))
		_, err = oneRound(from, &Receiver{Dir: mounted(t, "ramfs", "rw")}, false, 0)
		if disk := (*DiskError)(nil); !errors.As(err, &disk) || !strings.Contains(err.Error(), want) {
			t.Errorf("got %v, want %s", err, want)
		}
	}
}

func TestLeavesRoom(t *testing.T) {
	t.Parallel()
	fill := func(dir, prefix string, files, size int) {
		for i := range files {
			must(t, os.WriteFile(filepath.Join(dir, fmt.Sprint(prefix, i)), noise(1, size), 0o600))
		}
	}
	for _, c := range []struct {
		name, disk  string
		files, size int
	}{
		{"small files", "size=2m", 600, 100},
		{"inodes", "size=2m,nr_inodes=100", 99, 0},
		{"a large file", "size=4m", 1, 5 << 20},
	} {
		for _, later := range []bool{false, true} { // the files appear after the source was measured
			from, r := t.TempDir(), &Receiver{Dir: mounted(t, "tmpfs", c.disk)}
			if fill(from, "first", 1, 1); later {
				_, err := oneRound(from, r, false, 0)
				must(t, err)
			}
			fill(from, "more", c.files, c.size)
			written, err := oneRound(from, r, false, 0)
			var fs unix.Statfs_t
			must(t, unix.Statfs(r.Dir, &fs))
			if !errors.Is(err, unix.ENOSPC) || !later && written > 0 || fs.Bavail < fs.Blocks/20 || fs.Ffree < min(fs.Files/20, spareInodes) {
				t.Errorf("%s, later %t: wrote %d bytes, and left %d blocks and %d inodes: %v", c.name, later, written, fs.Bavail, fs.Ffree, err)
			}
		}
	}
}
