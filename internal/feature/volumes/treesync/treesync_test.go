package treesync

import (
	"bytes"
	"context"
	"crypto/sha256"
	"encoding/gob"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"maps"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"
	"pgregory.net/rapid"

	"github.com/shoalnet/shoal/internal/testkit/needtest"
)

type fataler interface {
	Helper()
	Fatalf(string, ...any)
}

func must(t fataler, errs ...error) {
	t.Helper()
	if err := errors.Join(errs...); err != nil {
		t.Fatalf("%v", err)
	}
}

// oneRound runs both sides of a round. The receiver's connection breaks after cut bytes, unless cut is 0.
func oneRound(from string, r *Receiver, last bool, cut int64) (int64, error) {
	listR, listW := io.Pipe()
	changesR, changesW := io.Pipe()
	done := make(chan struct{})
	go func() {
		defer close(done)
		_, err := (&Source{Dir: from}).Send(context.Background(), listR, changesW, map[bool]Writers{true: Ended}[last])
		changesW.CloseWithError(err)
		listR.CloseWithError(err)
	}()
	var in io.Reader = changesR
	if cut > 0 {
		in = io.LimitReader(in, cut)
	}
	n, err := r.Round(context.Background(), in, listW)
	changesR.Close()
	listW.Close()
	<-done
	return n, err
}

// describe returns one line for each name below a directory, with all that a copy has to keep.
func describe(t fataler, dir string) (out []string) {
	t.Helper()
	first := map[uint64]string{}
	must(t, filepath.WalkDir(dir, func(path string, _ fs.DirEntry, err error) error {
		var st unix.Stat_t
		must(t, err, unix.Lstat(path, &st))
		name, _ := filepath.Rel(dir, path)
		line := fmt.Sprintf("%q mode %o owner %d:%d time %v device %d", name, st.Mode, st.Uid, st.Gid, st.Mtim, st.Rdev)
		if first[st.Ino] == "" {
			first[st.Ino] = name
		}
		link, _ := os.Readlink(path)
		line += fmt.Sprintf(" first name %q link %q", first[st.Ino], link)
		if st.Mode&unix.S_IFMT == unix.S_IFREG && st.Size < 1<<30 {
			b, err := os.ReadFile(path)
			must(t, err)
			line += fmt.Sprintf(" %d bytes %x", len(b), sha256.Sum256(b))
		}
		if isType(st.Mode, unix.S_IFREG) || isType(st.Mode, unix.S_IFDIR) {
			line += " flags " + flagsOf(t, path).String()
		}
		buf := make([]byte, 4096)
		n, _ := unix.Llistxattr(path, buf)
		for _, attr := range slices.Sorted(strings.SplitSeq(string(buf[:max(n, 0)]), "\x00")) {
			if n, err := unix.Lgetxattr(path, attr, buf); err == nil && !hasPrefix(attr, "trusted.SGI_ACL_") {
				line += fmt.Sprintf(" %s=%x", attr, buf[:n])
			}
		}
		out = append(out, line)
		return nil
	}))
	return out
}

func wantSame(t fataler, from, to string) {
	t.Helper()
	if want, got := describe(t, from), describe(t, to); !slices.Equal(want, got) {
		t.Fatalf("the copy has\n%s\nwant\n%s", strings.Join(got, "\n"), strings.Join(want, "\n"))
	}
}

func noise(seed uint64, n int) []byte {
	b := make([]byte, n)
	_, _ = rand.NewChaCha8([32]byte{byte(seed), byte(seed >> 8)}).Read(b)
	return b
}

func writeAt(path string, b []byte, offset int64) error {
	f, err := os.OpenFile(path, os.O_WRONLY|os.O_CREATE|unix.O_NOFOLLOW|unix.O_NONBLOCK, 0o644)
	if err != nil {
		return err
	}
	_, err = f.WriteAt(b, offset)
	return errors.Join(err, f.Close())
}

func needRoot(t *testing.T) {
	needtest.Root(t)
}

// defaultACL gives user 7 all rights to new files, in the kernel's format.
var defaultACL = []byte{2, 0, 0, 0, 1, 0, 7, 0, 255, 255, 255, 255, 2, 0, 7, 0, 7, 0, 0, 0, 4, 0, 5, 0, 255, 255, 255, 255,
	16, 0, 7, 0, 255, 255, 255, 255, 32, 0, 5, 0, 255, 255, 255, 255}

func TestKeepsEverything(t *testing.T) {
	needRoot(t)
	from, r := t.TempDir(), &Receiver{Dir: t.TempDir()}
	in := func(name string) string { return filepath.Join(from, name) }
	capability := []byte{1, 0, 0, 2, 0, 4, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0}
	past := time.Date(1960, 1, 2, 3, 4, 5, 6, time.UTC)
	must(t, os.Mkdir(in("dir"), 0o750), os.WriteFile(in("dir/program"), []byte("x"), 0o755), os.Chown(in("dir/program"), 999, 998),
		unix.Chmod(in("dir/program"), 0o6755), unix.Setxattr(in("dir/program"), "security.capability", capability, 0),
		unix.Setxattr(in("dir"), "user.empty", nil, 0), unix.Setxattr(in("dir"), "system.posix_acl_default", defaultACL, 0),
		os.Link(in("dir/program"), in("hard")), os.Symlink("/etc/passwd", in("soft")), os.Lchown(in("soft"), 5, 6),
		unix.Lsetxattr(in("soft"), "trusted.a", []byte{0, 1}, 0), unix.Mkfifo(in("pipe"), 0o600),
		unix.Mknod(in("null"), unix.S_IFCHR|0o666, int(unix.Mkdev(1, 3))), unix.Mknod(in("socket"), unix.S_IFSOCK|0o777, 0),
		os.WriteFile(in("caf\xe9\n"), nil, 0), os.Chtimes(in("caf\xe9\n"), past, past),
		os.WriteFile(in("zeros"), make([]byte, 1<<20), 0o600),
		writeAt(in("sparse"), []byte("middle"), 1<<39), os.Truncate(in("sparse"), 1<<40),
		os.Chown(from, 70, 70), os.Chmod(from, 0o700))
	for i, last := range []bool{false, true} {
		// A file that is moved in doesn't get the directory's access list, so its copy must not either.
		must(t, os.WriteFile(in("new"), nil, 0o600), os.Rename(in("new"), in(fmt.Sprint("dir/new", i))))
		_, err := oneRound(from, r, last, 0)
		must(t, err)
		wantSame(t, from, r.Dir)
	}
	var sparse, zeros unix.Stat_t
	must(t, unix.Stat(filepath.Join(r.Dir, "sparse"), &sparse), unix.Stat(filepath.Join(r.Dir, "zeros"), &zeros))
	if sparse.Size != 1<<40 || sparse.Blocks*512 > 4*pageSize || zeros.Blocks*512 < 1<<20 {
		t.Errorf("the sparse file has %d bytes in %d sectors, the file of zeros %d sectors", sparse.Size, sparse.Blocks, zeros.Blocks)
	}
	f, err := os.Open(filepath.Join(r.Dir, "sparse"))
	must(t, err)
	defer f.Close()
	middle := make([]byte, 6)
	if _, err := f.ReadAt(middle, 1<<39); err != nil || string(middle) != "middle" {
		t.Errorf("the sparse file has %q, %v", middle, err)
	}
}

// settle waits until the files of a directory are old enough for their stamps to count.
func settle(t *testing.T, path string) {
	var st unix.Stat_t
	must(t, unix.Stat(path, &st))
	time.Sleep(time.Until(time.Unix(st.Ctim.Unix()).Add(SettleTime + 10*time.Millisecond)))
}

func TestSendsOnlyChanges(t *testing.T) {
	t.Parallel()
	from, r := t.TempDir(), &Receiver{Dir: t.TempDir()}
	table, still := filepath.Join(from, "table"), filepath.Join(from, "still")
	must(t, os.WriteFile(still, noise(1, blockSize), 0o600), os.WriteFile(table, noise(2, 40*blockSize), 0o600))
	f, err := os.OpenFile(table, os.O_RDWR, 0)
	must(t, err)
	mapped, err := unix.Mmap(int(f.Fd()), 0, 40*blockSize, unix.PROT_READ|unix.PROT_WRITE, unix.MAP_SHARED)
	must(t, err, f.Close())
	mapped[7*blockSize]++ // the page is dirty now, so the next write to it would change no time
	settle(t, table)
	want := func(r *Receiver, last bool, blocks int64) {
		t.Helper()
		if n, err := oneRound(from, r, last, 0); err != nil || n != blocks*blockSize {
			t.Fatalf("wrote %d bytes, want %d blocks: %v", n, blocks, err)
		}
		wantSame(t, from, r.Dir)
	}
	want(r, false, 41)
	mapped[7*blockSize]++
	want(r, false, 1)
	must(t, unix.Munmap(mapped), writeAt(table, []byte("x"), 20*blockSize), os.Chtimes(table, time.Unix(1, 0), time.Unix(1, 0)))
	want(&Receiver{Dir: r.Dir}, true, 1)
}

// change changes a tree at random.
func change(t *rapid.T, from string) {
	name := rapid.Custom(func(t *rapid.T) string {
		return filepath.Join(from, rapid.SampledFrom([]string{"a", "b", "c", "a/a", "a/b", "b/a"}).Draw(t, "name"))
	})
	size := rapid.SampledFrom([]int{0, 1, pageSize, blockSize - 1, blockSize, blockSize + 1, 3*blockSize + 5})
	// Most changes may fail, because of what has the name at that moment.
	changes := map[string]func(t *rapid.T) error{
		"write": func(t *rapid.T) error {
			return writeAt(name.Draw(t, "file"), noise(rapid.Uint64Range(0, 2).Draw(t, "seed"), size.Draw(t, "size")), int64(size.Draw(t, "at")))
		},
		"zeros":    func(t *rapid.T) error { return writeAt(name.Draw(t, "file"), make([]byte, size.Draw(t, "size")), 0) },
		"truncate": func(t *rapid.T) error { return os.Truncate(name.Draw(t, "file"), int64(size.Draw(t, "size"))) },
		"hole": func(t *rapid.T) error {
			return fallocate(name.Draw(t, "file"), unix.FALLOC_FL_PUNCH_HOLE|unix.FALLOC_FL_KEEP_SIZE)
		},
		"shift":   func(t *rapid.T) error { return fallocate(name.Draw(t, "file"), unix.FALLOC_FL_COLLAPSE_RANGE) },
		"store":   func(t *rapid.T) error { return store(name.Draw(t, "file"), size.Draw(t, "at")) },
		"mkdir":   func(t *rapid.T) error { return os.Mkdir(name.Draw(t, "dir"), 0o711) },
		"remove":  func(t *rapid.T) error { return os.RemoveAll(name.Draw(t, "name")) },
		"rename":  func(t *rapid.T) error { return os.Rename(name.Draw(t, "old"), name.Draw(t, "new")) },
		"link":    func(t *rapid.T) error { return os.Link(name.Draw(t, "old"), name.Draw(t, "new")) },
		"symlink": func(t *rapid.T) error { return os.Symlink("c", name.Draw(t, "new")) },
		"owner":   func(t *rapid.T) error { return os.Lchown(name.Draw(t, "name"), rapid.IntRange(0, 2).Draw(t, "uid"), 0) },
		"set":     func(t *rapid.T) error { return unix.Lsetxattr(name.Draw(t, "name"), "user.a", []byte("1"), 0) },
		"unset":   func(t *rapid.T) error { return unix.Lremovexattr(name.Draw(t, "name"), "user.a") },
	}
	kinds := append(slices.Sorted(maps.Keys(changes)), "write", "write", "mkdir", "rename")
	for _, kind := range rapid.SliceOfN(rapid.SampledFrom(kinds), 3, 12).Draw(t, "changes") {
		_ = changes[kind](t)
	}
}

func fallocate(path string, mode uint32) error {
	fd, err := unix.Open(path, unix.O_RDWR|unix.O_NOFOLLOW, 0)
	if err != nil {
		return err
	}
	return errors.Join(unix.Fallocate(fd, mode, pageSize, blockSize), unix.Close(fd))
}

// store changes a byte through a memory map, and leaves the file's times as they were.
func store(path string, at int) error {
	f, err := os.OpenFile(path, os.O_RDWR|unix.O_NOFOLLOW, 0)
	if err != nil {
		return err
	}
	defer f.Close()
	st, err := fstat(f)
	if err != nil || int64(at) >= st.Size {
		return err
	}
	mapped, err := unix.Mmap(int(f.Fd()), 0, at+1, unix.PROT_READ|unix.PROT_WRITE, unix.MAP_SHARED)
	if err != nil {
		return err
	}
	mapped[at]++
	return errors.Join(unix.Munmap(mapped), unix.UtimesNano(path, []unix.Timespec{st.Atim, st.Mtim}))
}

// TestAnyChanges changes a tree at random between rounds, which may break off or get a new receiver.
func TestAnyChanges(t *testing.T) {
	needRoot(t)
	base := t.TempDir()
	rapid.Check(t, func(t *rapid.T) {
		top, err := os.MkdirTemp(base, "")
		must(t, err)
		defer os.RemoveAll(top)
		from, r := filepath.Join(top, "from"), &Receiver{Dir: filepath.Join(top, "to")}
		must(t, os.Mkdir(from, 0o755), os.Mkdir(r.Dir, 0o755))
		for range 3 {
			change(t, from)
			cut := rapid.SampledFrom([]int64{0, 0, 600, 900, blockSize + 900}).Draw(t, "cut")
			_, err := oneRound(from, r, false, cut)
			if disk := (*DiskError)(nil); errors.As(err, &disk) || err != nil && cut == 0 {
				t.Fatalf("%v", err)
			}
			if rapid.Bool().Draw(t, "new receiver") {
				r = &Receiver{Dir: r.Dir}
			}
		}
		_, err = oneRound(from, r, true, 0)
		must(t, err)
		wantSame(t, from, r.Dir)
	})
}

func TestFullDisk(t *testing.T) {
	needRoot(t)
	from, to := t.TempDir(), t.TempDir()
	if err := unix.Mount("tmpfs", to, "tmpfs", 0, "size=1m"); err != nil {
		t.Skipf("can't mount a small file system: %v", err)
	}
	defer func() { must(t, unix.Unmount(to, unix.MNT_DETACH)) }()
	r := &Receiver{Dir: to}
	must(t, os.WriteFile(filepath.Join(from, "a"), []byte("a"), 0o600))
	_, err := oneRound(from, r, false, 0)
	must(t, err, os.WriteFile(filepath.Join(from, "b"), noise(1, 2<<20), 0o600))
	for _, r := range []*Receiver{r, {Dir: to}} { // the second measures the source first, and writes nothing
		n, err := oneRound(from, r, false, 0)
		if disk := (*DiskError)(nil); !errors.As(err, &disk) || !errors.Is(err, unix.ENOSPC) || r.total == 0 && n > 0 {
			t.Errorf("wrote %d bytes: %v", n, err)
		}
	}
}

func encoded(entries ...entry) []byte {
	var b bytes.Buffer
	enc := gob.NewEncoder(&b)
	for _, e := range entries {
		if enc.Encode(e) == nil && e.Kind == kindBlock {
			b.Write(make([]byte, e.Size))
		}
	}
	return b.Bytes()
}

// wrongSenders returns what a sender with a fault might say.
func wrongSenders() [][]byte {
	root, symlink := entry{Kind: kindEnter}, &meta{Mode: unix.S_IFLNK}
	out := entry{Kind: kindSpecial, Name: "out", Target: "..", Meta: symlink}
	leave := entry{Kind: kindLeave, Meta: &meta{Mode: unix.S_IFDIR | 0o755}}
	end := entry{Kind: kindEnd, Meta: &meta{Mode: unix.S_IFREG}}
	return [][]byte{
		encoded(root, entry{Kind: kindFile, Name: "../outside"}, end, leave),
		encoded(root, entry{Kind: kindEnter, Name: ".."}, leave, leave),
		encoded(root, out, entry{Kind: kindEnter, Name: "out"}, leave, leave),
		encoded(root, out, entry{Kind: kindLink, Name: "in", Target: "out/outside"}, leave),
		encoded(root, entry{Kind: kindSame, Name: "missing"}, leave),
		encoded(root, entry{Kind: kindFile, Name: "a", Size: 5}, entry{Kind: kindBlock, Index: -1, Size: 5}, end, leave),
		encoded(root, entry{Kind: kindFile, Name: "a", Size: 5}, entry{Kind: kindBlock, Size: 5}, end, leave), // another hash
		encoded(root, entry{Kind: kindLeave}),
	}
}

// receive gives a receiver a sender's bytes, and wants everything outside of its directory to stay as it is.
func receive(t *testing.T, said []byte) error {
	top := t.TempDir()
	r := &Receiver{Dir: filepath.Join(top, "copy")}
	must(t, os.Mkdir(r.Dir, 0o755), os.WriteFile(filepath.Join(top, "outside"), []byte("x"), 0o600))
	outside := func() []string { return describe(t, filepath.Join(top, "outside")) }
	before := outside()
	_, err := r.Round(t.Context(), bytes.NewReader(said), io.Discard)
	must(t, r.Settle())
	if names, _ := os.ReadDir(top); len(names) != 2 || !slices.Equal(before, outside()) {
		t.Fatalf("the receiver has changed something outside of its directory: %v", names)
	}
	return err
}

func TestWrongSender(t *testing.T) {
	for i, said := range wrongSenders() {
		if disk := (*DiskError)(nil); !errors.As(receive(t, said), &disk) {
			t.Errorf("message %d was accepted", i)
		}
	}
}

func FuzzReceiver(f *testing.F) {
	for _, said := range wrongSenders() {
		f.Add(said)
	}
	f.Fuzz(func(t *testing.T, said []byte) { _ = receive(t, said) })
}
