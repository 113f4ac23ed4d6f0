package volume

import (
	"archive/tar"
	"bufio"
	"bytes"
	"cmp"
	"compress/gzip"
	"context"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"io/fs"
	"os"
	"path"
	"slices"
	"strings"
	"time"

	"golang.org/x/sys/unix"
)

// ErrArchive answers what is no whole tar archive.
var ErrArchive = errors.New("not a complete tar archive")

// Import extracts a tar archive, which may be compressed by gzip, into the empty directory
// dir. No name or link in the archive leads out of it.
func Import(ctx context.Context, dir string, r io.Reader) error {
	in := bufio.NewReaderSize(reader{ctx, r}, 64<<10)
	if magic, _ := in.Peek(2); bytes.Equal(magic, []byte{0x1f, 0x8b}) {
		z, err := gzip.NewReader(in)
		if err != nil {
			return fmt.Errorf("%w: %w", ErrArchive, err)
		}
		in = bufio.NewReaderSize(z, 64<<10)
	}
	root, err := os.OpenRoot(dir)
	if err != nil {
		return err
	}
	defer root.Close()
	i := importer{root: root}
	defer i.close()
	count := &counter{Reader: in}
	tr := tar.NewReader(count)
	var dirs []*tar.Header
	var checksum verifier
	for {
		before := *count
		h, err := tr.Next()
		if errors.Is(err, io.EOF) && count.n-before.n < 1024 {
			err = io.ErrUnexpectedEOF // two empty blocks are the end
		}
		if errors.Is(err, io.EOF) && before.n == 0 {
			return fmt.Errorf("%w: it begins with zeros, as after a crash or a failed download: use another copy", ErrArchive)
		}
		if errors.Is(err, io.EOF) {
			break
		}
		isChecksum := false
		if err == nil {
			isChecksum, err = checksum.check(h, before)
		}
		if err == nil && !isChecksum {
			h.Name = clean(h.Name)
			err = i.extract(h, tr)
			if h.Typeflag == tar.TypeDir {
				dirs = append(dirs, h)
			}
		}
		if errors.Is(err, tar.ErrHeader) || errors.Is(err, io.ErrUnexpectedEOF) || errors.Is(err, gzip.ErrChecksum) {
			return fmt.Errorf("%w: %w", ErrArchive, err)
		}
		if err != nil {
			return err
		}
	}
	if err := cmp.Or(checkEnd(in, count.n), checksum.end()); err != nil {
		return err
	}
	// What is made in a directory changes its times.
	slices.Reverse(dirs)
	for _, h := range dirs {
		if err := i.attributes(h); err != nil {
			return fmt.Errorf("%s: %w", h.Name, err)
		}
	}
	return nil
}

// counter counts what is read, and keeps its checksum.
type counter struct {
	io.Reader
	n   int64
	sum uint32
}

func (c *counter) Read(b []byte) (int, error) {
	n, err := c.Reader.Read(b)
	c.n += int64(n)
	c.sum = crc32.Update(c.sum, castagnoli, b[:n])
	return n, err
}

// clean makes a name of an archive one below its root; "." is the root.
func clean(name string) string {
	if name = strings.TrimPrefix(path.Clean("/"+name), "/"); name == "" {
		return "."
	}
	return name
}

type importer struct {
	root *os.Root
	dir  *os.File // of the entry before, which mostly is that of the next
	name string
}

func (i *importer) close() {
	if i.dir != nil {
		i.dir.Close()
		i.dir = nil
	}
}

// at returns the directory of a file, which it makes if it isn't there, and the file's name
// in it.
func (i *importer) at(name string) (dir int, base string, err error) {
	parent := path.Dir(name)
	if i.dir == nil || i.name != parent {
		i.close()
		d, err := i.root.Open(parent)
		if errors.Is(err, fs.ErrNotExist) {
			if err = i.root.MkdirAll(parent, 0o755); err == nil {
				d, err = i.root.Open(parent)
			}
		}
		if err != nil {
			return -1, "", err
		}
		i.dir, i.name = d, parent
	}
	return int(i.dir.Fd()), path.Base(name), nil
}

func (i *importer) extract(h *tar.Header, data io.Reader) error {
	if h.Name == "." {
		return nil
	}
	dir, base, err := i.at(h.Name)
	if err != nil {
		return err
	}
	fail := func(err error) error {
		if err != nil {
			err = fmt.Errorf("%s: %w", h.Name, err)
		}
		return err
	}
	if h.Typeflag == tar.TypeDir {
		err := unix.Mkdirat(dir, base, 0o700)
		var st unix.Stat_t
		if errors.Is(err, unix.EEXIST) && unix.Fstatat(dir, base, &st, unix.AT_SYMLINK_NOFOLLOW) == nil && st.Mode&unix.S_IFMT == unix.S_IFDIR {
			err = nil
		}
		return fail(err)
	}
	// An archive may have a file twice: the later one counts.
	if err := unix.Unlinkat(dir, base, 0); err != nil && !errors.Is(err, unix.ENOENT) {
		return fail(err)
	}
	switch h.Typeflag {
	case tar.TypeReg, tar.TypeGNUSparse:
		if err := write(dir, base, h, data); err != nil {
			return fail(err)
		}
	case tar.TypeSymlink:
		err = unix.Symlinkat(h.Linkname, dir, base)
	case tar.TypeLink:
		to := clean(h.Linkname)
		from, ferr := i.root.Open(path.Dir(to))
		if ferr != nil {
			return fail(ferr)
		}
		defer from.Close()
		return fail(unix.Linkat(int(from.Fd()), path.Base(to), dir, base, 0)) // attributes are those of the first
	case tar.TypeChar, tar.TypeBlock, tar.TypeFifo:
		kind := map[byte]uint32{tar.TypeChar: unix.S_IFCHR, tar.TypeBlock: unix.S_IFBLK, tar.TypeFifo: unix.S_IFIFO}[h.Typeflag]
		err = mknodat(dir, base, kind|0o600, int(unix.Mkdev(uint32(h.Devmajor), uint32(h.Devminor))))
	default:
		return fail(fmt.Errorf("entries of type %q are not supported", h.Typeflag))
	}
	if err != nil {
		return fail(err)
	}
	return fail(i.attributes(h))
}

// write makes a regular file. What was a hole becomes one.
func write(dir int, base string, h *tar.Header, data io.Reader) error {
	fd, err := unix.Openat(dir, base, unix.O_WRONLY|unix.O_CREAT|unix.O_EXCL|unix.O_NOFOLLOW|unix.O_CLOEXEC, 0o600)
	if err != nil {
		return err
	}
	f := os.NewFile(uintptr(fd), base)
	var w io.Writer = f
	if _, sparse := h.PAXRecords["GNU.sparse.realsize"]; sparse || h.Typeflag == tar.TypeGNUSparse {
		w = holes{f}
	}
	_, err = io.CopyBuffer(struct{ io.Writer }{w}, data, make([]byte, 64<<10))
	if err == nil {
		err = f.Truncate(h.Size)
	}
	return errors.Join(err, f.Close())
}

// holes skips zeros instead of writing them.
type holes struct{ f *os.File }

var empty [4096]byte

func (h holes) Write(b []byte) (int, error) {
	n := 0
	for part := range slices.Chunk(b, 4096) {
		var err error
		if bytes.Equal(part, empty[:len(part)]) {
			_, err = h.f.Seek(int64(len(part)), io.SeekCurrent)
		} else {
			_, err = h.f.Write(part)
		}
		if err != nil {
			return n, err
		}
		n += len(part)
	}
	return n, nil
}

// attributes gives a file its owner, mode, extended attributes and times, in this order, as
// each takes away some of those behind it.
func (i *importer) attributes(h *tar.Header) error {
	dir, base, err := i.at(h.Name)
	if err != nil {
		return err
	}
	if err := unix.Fchownat(dir, base, h.Uid, h.Gid, unix.AT_SYMLINK_NOFOLLOW); err != nil {
		return fmt.Errorf("set its owner: %w", err)
	}
	if h.Typeflag != tar.TypeSymlink {
		if err := unix.Fchmodat(dir, base, uint32(h.Mode)&0o7777, 0); err != nil {
			return fmt.Errorf("set its mode: %w", err)
		}
	}
	if h.Typeflag == tar.TypeReg || h.Typeflag == tar.TypeDir {
		if err := setAttributes(dir, base, h.PAXRecords); err != nil {
			return err
		}
	}
	t, err := unix.TimeToTimespec(h.ModTime)
	if err != nil {
		return fmt.Errorf("set its time to %s, which this machine can't store: %w", h.ModTime.Format(time.DateOnly), err)
	}
	if err := unix.UtimesNanoAt(dir, base, []unix.Timespec{t, t}, unix.AT_SYMLINK_NOFOLLOW); err != nil {
		return fmt.Errorf("set its time: %w", err)
	}
	return nil
}

func setAttributes(dir int, base string, records map[string]string) error {
	fd := -1
	for k, v := range records {
		name, ok := strings.CutPrefix(k, xattrPrefix)
		if !ok || !keptAttr(name) {
			continue
		}
		if fd < 0 {
			var err error
			if fd, err = unix.Openat(dir, base, unix.O_RDONLY|unix.O_NOFOLLOW|unix.O_CLOEXEC, 0); err != nil {
				return err
			}
			defer unix.Close(fd)
		}
		if err := unix.Fsetxattr(fd, unescapeAttr.Replace(name), []byte(v), 0); err != nil {
			return fmt.Errorf("set its attribute %s: %w", name, err)
		}
	}
	return nil
}

// Copy copies what is in one directory into an empty one, with all that Export keeps, and the
// directory's own attributes.
func Copy(ctx context.Context, from, to string) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	r, w := io.Pipe()
	done := make(chan error, 1)
	go func() { // ends when Import has closed r
		err := Export(ctx, from, w)
		w.CloseWithError(err)
		done <- err
	}()
	err := Import(ctx, to, r)
	r.CloseWithError(context.Canceled)
	if eerr := <-done; eerr != nil && !errors.Is(eerr, context.Canceled) {
		return eerr
	}
	return err
}
