package volume

import (
	"archive/tar"
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"maps"
	"os"
	"path"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"github.com/shoalnet/shoal/internal/base/sleep"
)

// xattrPrefix begins the records of extended attributes in an archive (star(1), GNU tar).
const xattrPrefix = "SCHILY.xattr."

// keptAttr tells which extended attributes belong to a file's data, and not to its host's security modules or file
// systems.
func keptAttr(name string) bool {
	begins := func(prefix string) bool { return strings.HasPrefix(name, prefix) }
	return slices.ContainsFunc([]string{"user.", "system.posix_acl_", "security.", "trusted."}, begins) &&
		!slices.ContainsFunc([]string{"security.selinux", "security.SMACK64", "security.apparmor", "security.ima", "security.evm",
			"trusted.overlay.", "trusted.SGI_"}, begins)
}

// The key of a record ends at "=", so an attribute's name is escaped as GNU tar does it.
var (
	escapeAttr   = strings.NewReplacer("%", "%25", "=", "%3D")
	unescapeAttr = strings.NewReplacer("%25", "%", "%3D", "=")
)

// Export writes the files below dir as a tar archive (pax, with the holes of sparse files as
// GNU tar writes them): owners, modes, links, times, extended attributes and devices.
// Sockets are left out, and what is removed meanwhile. The archive has a checksum.
func Export(ctx context.Context, dir string, w io.Writer) error {
	root, err := os.OpenRoot(dir)
	if err != nil {
		return err
	}
	defer root.Close()
	written := &summer{w: w}
	e := exporter{ctx: ctx, root: root, w: written, tw: tar.NewWriter(written), seen: map[[2]uint64]string{}}
	if err := e.walk("."); err != nil {
		return err
	}
	if err := e.writeChecksum(written); err != nil {
		return err
	}
	return e.tw.Close()
}

type exporter struct {
	ctx  context.Context
	root *os.Root
	w    io.Writer
	tw   *tar.Writer
	seen map[[2]uint64]string // device and inode of files with several names
	top  *tar.Header          // of the directory itself
}

func (e *exporter) walk(name string) error {
	if err := e.ctx.Err(); err != nil {
		return err
	}
	fi, err := e.root.Lstat(name)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil {
		return err
	}
	if err := e.write(name, fi); err != nil {
		return fmt.Errorf("%s: %w", name, err)
	}
	if !fi.IsDir() {
		return nil
	}
	d, err := e.root.Open(name)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil {
		return err
	}
	names, err := d.Readdirnames(-1)
	d.Close()
	if err != nil {
		return err
	}
	slices.Sort(names)
	for _, n := range names {
		if name == "." && ours(n) {
			continue
		}
		if err := e.walk(path.Join(name, n)); err != nil {
			return err
		}
	}
	return nil
}

func (e *exporter) write(name string, fi fs.FileInfo) error {
	if fi.Mode()&fs.ModeSocket != 0 {
		return nil
	}
	link := ""
	var err error
	if fi.Mode()&fs.ModeSymlink != 0 {
		if link, err = e.root.Readlink(name); err != nil {
			return gone(err)
		}
	}
	h, err := tar.FileInfoHeader(fi, link)
	if err != nil {
		return err
	}
	h.Name, h.Format = "./"+name, tar.FormatPAX
	if name == "." {
		h.Name = "./"
	} else if fi.IsDir() {
		h.Name += "/"
	}
	h.Uname, h.Gname, h.AccessTime, h.ChangeTime = "", "", time.Time{}, time.Time{}
	if st, ok := fi.Sys().(*syscall.Stat_t); ok && !fi.IsDir() && st.Nlink > 1 {
		key := [2]uint64{uint64(st.Dev), st.Ino}
		if first, ok := e.seen[key]; ok {
			h.Typeflag, h.Linkname, h.Size = tar.TypeLink, first, 0
			return e.tw.WriteHeader(h)
		}
		e.seen[key] = h.Name
	}
	if !fi.IsDir() && !fi.Mode().IsRegular() {
		return e.tw.WriteHeader(h)
	}
	f, err := e.open(name)
	if err != nil {
		return gone(err)
	}
	defer f.Close()
	if h.PAXRecords, err = attributes(f); err != nil {
		return err
	}
	if name == "." {
		e.top, h = h, commented(h, checksumNote)
	}
	if fi.IsDir() {
		return e.tw.WriteHeader(h)
	}
	parts, err := data(f, h.Size)
	if err != nil {
		return err
	}
	if len(parts) == 1 && parts[0] == (span{0, h.Size}) || h.Size == 0 {
		if err := e.tw.WriteHeader(h); err != nil {
			return err
		}
		return e.copy(e.tw, f, span{0, h.Size})
	}
	return e.sparse(h, f, parts)
}

// leaseWait is how long a program may take to give up its lease on a file. By default the kernel ends it after 45 s.
const leaseWait = 2 * time.Minute

// open opens a file, which may be of another kind by now: one whose opening would wait, for instance. It waits only
// for the holder of a lease, whom the first try asks to give that up.
func (e *exporter) open(name string) (*os.File, error) {
	for limit := time.Now().Add(leaseWait); ; {
		f, err := e.root.OpenFile(name, os.O_RDONLY|unix.O_NONBLOCK|unix.O_NOFOLLOW, 0)
		if !errors.Is(err, unix.EWOULDBLOCK) || time.Now().After(limit) || !sleep.For(e.ctx, time.Millisecond) {
			return f, err
		}
	}
}

// gone is no error if a file was removed while it was looked at.
func gone(err error) error {
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	return err
}

// copy writes a part of a file, with zeros for what was cut off meanwhile.
func (e *exporter) copy(w io.Writer, f *os.File, s span) error {
	in := io.MultiReader(io.NewSectionReader(f, s.from, s.size), zeros{})
	_, err := io.CopyN(w, reader{e.ctx, in}, s.size)
	return err
}

type zeros struct{}

func (zeros) Read(b []byte) (int, error) { clear(b); return len(b), nil }

// reader reads until a context ends.
type reader struct {
	ctx context.Context
	io.Reader
}

func (r reader) Read(b []byte) (int, error) {
	if err := r.ctx.Err(); err != nil {
		return 0, err
	}
	return r.Reader.Read(b)
}

// attributes are the extended ones of a file, as an archive has them.
func attributes(f *os.File) (map[string]string, error) {
	fd := int(f.Fd())
	n, err := unix.Flistxattr(fd, nil)
	if errors.Is(err, unix.EOPNOTSUPP) || err == nil && n == 0 {
		return nil, nil
	}
	if err != nil {
		return nil, err
	}
	buf := make([]byte, n+4096)
	if n, err = unix.Flistxattr(fd, buf); err != nil {
		return nil, err
	}
	out := map[string]string{}
	for name := range strings.SplitSeq(string(buf[:n]), "\x00") {
		if !keptAttr(name) {
			continue
		}
		value := make([]byte, 64<<10) // the most that Linux has
		n, err := unix.Fgetxattr(fd, name, value)
		if errors.Is(err, unix.ENODATA) {
			continue
		}
		if err != nil {
			return nil, fmt.Errorf("attribute %s: %w", name, err)
		}
		out[xattrPrefix+escapeAttr.Replace(name)] = string(value[:n])
	}
	return out, nil
}

// span is a part of a file.
type span struct{ from, size int64 }

// data returns the parts of a file that are no holes.
func data(f *os.File, size int64) ([]span, error) {
	whole := []span{{0, size}}
	st, err := f.Stat()
	if err != nil {
		return nil, err
	}
	if s, ok := st.Sys().(*syscall.Stat_t); !ok || s.Blocks*512 >= size {
		return whole, nil
	}
	var out []span
	for at := int64(0); at < size; {
		from, err := unix.Seek(int(f.Fd()), at, unix.SEEK_DATA)
		if errors.Is(err, unix.ENXIO) || err == nil && from >= size {
			break // a hole to the end
		}
		if errors.Is(err, unix.EINVAL) {
			return whole, nil // the file system does not tell
		}
		if err != nil {
			return nil, err
		}
		to, err := unix.Seek(int(f.Fd()), from, unix.SEEK_HOLE)
		if err != nil {
			return nil, err
		}
		to = min(to, size)
		out = append(out, span{from, to - from})
		at = to
	}
	return out, nil
}

// sparse writes a file with holes, which archive/tar reads but does not write: format 1.0 of
// GNU tar's manual, "Storing Sparse Files".
func (e *exporter) sparse(h *tar.Header, f *os.File, parts []span) error {
	var list bytes.Buffer
	if n := len(parts); n == 0 || parts[n-1].from+parts[n-1].size < h.Size {
		parts = append(parts, span{h.Size, 0})
	}
	fmt.Fprintf(&list, "%d\n", len(parts))
	size := int64(0)
	for _, p := range parts {
		fmt.Fprintf(&list, "%d\n%d\n", p.from, p.size)
		size += p.size
	}
	list.Write(make([]byte, padding(int64(list.Len()))))
	size += int64(list.Len())
	records := map[string]string{
		"GNU.sparse.major": "1", "GNU.sparse.minor": "0", "GNU.sparse.name": h.Name, "GNU.sparse.realsize": strconv.FormatInt(h.Size, 10),
		"mtime": fmt.Sprintf("%d.%09d", h.ModTime.Unix(), h.ModTime.Nanosecond()), "uid": strconv.Itoa(h.Uid), "gid": strconv.Itoa(h.Gid), "size": strconv.FormatInt(size, 10),
	}
	maps.Copy(records, h.PAXRecords)
	var pax bytes.Buffer
	for _, k := range slices.Sorted(maps.Keys(records)) {
		pax.WriteString(record(k, records[k]))
	}
	if err := e.tw.Flush(); err != nil { // the padding of the file before
		return err
	}
	head := slices.Concat(block('x', "PaxHeaders.0/sparse", 0o644, int64(pax.Len())), pax.Bytes(), make([]byte, padding(int64(pax.Len()))),
		block(tar.TypeReg, "GNUSparseFile.0/sparse", h.Mode, size), list.Bytes())
	if _, err := e.w.Write(head); err != nil {
		return err
	}
	for _, p := range parts {
		if err := e.copy(e.w, f, p); err != nil {
			return err
		}
	}
	_, err := e.w.Write(make([]byte, padding(size)))
	return err
}

func padding(size int64) int64 { return -size & 511 }

// record is one of a pax header: its own length, in digits, comes first.
func record(k, v string) string {
	rest := len(k) + len(v) + len(" =\n")
	n := rest + len(strconv.Itoa(rest))
	n = rest + len(strconv.Itoa(n))
	return strconv.Itoa(n) + " " + k + "=" + v + "\n"
}

// block is a header of ustar. What has no room in it is in the pax header before.
func block(kind byte, name string, mode, size int64) []byte {
	b := make([]byte, 512)
	copy(b, name)
	copy(b[100:], fmt.Sprintf("%07o", mode&0o7777))
	copy(b[108:], "0000000")
	copy(b[116:], "0000000")
	if size < 1<<33 {
		copy(b[124:], fmt.Sprintf("%011o", size))
	}
	copy(b[136:], "00000000000")
	copy(b[148:], "        ")
	b[156] = kind
	copy(b[257:], "ustar\x0000")
	sum := 0
	for _, c := range b {
		sum += int(c)
	}
	copy(b[148:], fmt.Sprintf("%06o\x00 ", sum))
	return b
}
