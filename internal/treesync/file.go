package treesync

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"strconv"
	"strings"

	"golang.org/x/sys/unix"
)

// meta is what a file has beside its name and its contents.
type meta struct {
	Mode, UID, GID uint32
	Device         uint64
	Atime, Mtime   unix.Timespec
	Attributes     map[string][]byte
}

// at returns a path for a name in an open directory. Whatever happens to the directory's own path, it stays there.
func at(dir *os.File, name string) string {
	return "/proc/self/fd/" + strconv.Itoa(int(dir.Fd())) + "/" + name
}

// open opens a name in a directory without following a link, waiting for a device, or changing its access time.
func open(dir *os.File, name string, flags int) (*os.File, error) {
	flags |= unix.O_NOFOLLOW | unix.O_NONBLOCK | unix.O_CLOEXEC
	fd, err := unix.Openat(int(dir.Fd()), name, flags|unix.O_NOATIME, 0o600)
	if errors.Is(err, unix.EPERM) {
		fd, err = unix.Openat(int(dir.Fd()), name, flags, 0o600)
	}
	if err != nil {
		return nil, err
	}
	return os.NewFile(uintptr(fd), name), nil
}

func lstat(dir *os.File, name string) (*unix.Stat_t, error) {
	var st unix.Stat_t
	return &st, unix.Fstatat(int(dir.Fd()), name, &st, unix.AT_SYMLINK_NOFOLLOW)
}

func fstat(f *os.File) (*unix.Stat_t, error) {
	var st unix.Stat_t
	return &st, unix.Fstat(int(f.Fd()), &st)
}

func isType(mode, kind uint32) bool { return mode&unix.S_IFMT == kind }

// attributeNames lists the extended attributes of a file, without those that belong to the machine's security modules.
func attributeNames(path string) (names []string, err error) {
	n, err := unix.Llistxattr(path, nil)
	if errors.Is(err, unix.EOPNOTSUPP) || err == nil && n == 0 {
		return nil, nil
	}
	buf := make([]byte, maxAttribute)
	if err == nil {
		n, err = unix.Llistxattr(path, buf)
	}
	if err != nil {
		return nil, err
	}
	for name := range strings.SplitSeq(string(buf[:n]), "\x00") {
		if keptAttribute(name) {
			names = append(names, name)
		}
	}
	return names, nil
}

// maxAttribute is Linux's limit for an attribute's value, and for the list of names.
const maxAttribute = 64 << 10

func keptAttribute(name string) bool {
	return strings.HasPrefix(name, "user.") || strings.HasPrefix(name, "trusted.") ||
		strings.HasPrefix(name, "system.posix_acl_") || name == "security.capability"
}

func readMeta(path string, st *unix.Stat_t) (*meta, error) {
	m := &meta{Mode: st.Mode, UID: st.Uid, GID: st.Gid, Device: uint64(st.Rdev), Atime: st.Atim, Mtime: st.Mtim}
	names, err := attributeNames(path)
	if err != nil || len(names) == 0 {
		return m, err
	}
	m.Attributes = map[string][]byte{}
	buf := make([]byte, maxAttribute)
	for _, name := range names {
		n, err := unix.Lgetxattr(path, name, buf)
		if errors.Is(err, unix.ENODATA) {
			continue
		}
		if err != nil {
			return nil, fmt.Errorf("read attribute %s: %w", name, err)
		}
		m.Attributes[name] = bytes.Clone(buf[:n])
	}
	return m, nil
}

// apply gives a file of the given type its owner, attributes, mode and times. A change of the owner clears set-user-ID
// bits and capabilities, and an access list changes the mode, so the order matters.
func (m *meta) apply(path string, kind uint32) error {
	if m == nil || !isType(m.Mode, kind) {
		return errProtocol
	}
	if err := unix.Lchown(path, int(m.UID), int(m.GID)); err != nil {
		return fmt.Errorf("set its owner: %w", err)
	}
	had, err := attributeNames(path)
	if err != nil {
		return err
	}
	for _, name := range had { // of an earlier round, or inherited from the directory
		if _, ok := m.Attributes[name]; !ok {
			if err := unix.Lremovexattr(path, name); err != nil {
				return fmt.Errorf("remove its attribute %s: %w", name, err)
			}
		}
	}
	for name, value := range m.Attributes {
		if !keptAttribute(name) {
			return errProtocol
		}
		if err := unix.Lsetxattr(path, name, value, 0); err != nil {
			return fmt.Errorf("set its attribute %s: %w", name, err)
		}
	}
	if kind != unix.S_IFLNK {
		if err := unix.Chmod(path, m.Mode&0o7777); err != nil {
			return fmt.Errorf("set its mode: %w", err)
		}
	}
	if err := unix.UtimesNanoAt(unix.AT_FDCWD, path, []unix.Timespec{m.Atime, m.Mtime}, unix.AT_SYMLINK_NOFOLLOW); err != nil {
		return fmt.Errorf("set its times: %w", err)
	}
	return nil
}

// isSparse reports whether a file has holes.
func isSparse(st *unix.Stat_t) bool { return st.Blocks*512 < st.Size }

// diskSize returns how many bytes of a regular file are no holes.
func diskSize(st *unix.Stat_t) int64 { return min(st.Blocks*512, st.Size) }

var zeros [blockSize]byte

func isZero(b []byte) bool { return bytes.Equal(b, zeros[:len(b)]) }

// scan calls fn with each block of a file that is no hole. What was cut off meanwhile counts as zeros.
func scan(ctx context.Context, f *os.File, st *unix.Stat_t, buf []byte, fn func(index int64, data []byte) error) error {
	sparse := isSparse(st)
	for offset := int64(0); offset < st.Size; offset += blockSize {
		if err := ctx.Err(); err != nil {
			return err
		}
		if sparse {
			next, err := unix.Seek(int(f.Fd()), offset, unix.SEEK_DATA)
			if errors.Is(err, unix.ENXIO) || err == nil && next >= st.Size {
				return nil
			}
			if err == nil {
				offset = next - next%blockSize
			}
		}
		data := buf[:min(blockSize, st.Size-offset)]
		n, err := f.ReadAt(data, offset)
		if err != nil && !errors.Is(err, io.EOF) {
			return err
		}
		if clear(data[n:]); sparse && isZero(data) {
			continue
		}
		if err := fn(offset/blockSize, data); err != nil {
			return err
		}
	}
	return nil
}

// walk calls fn for each regular file below a directory, once for all its names. It skips what it can't open.
func walk(ctx context.Context, dir *os.File, fn func(dir *os.File, path []string, st *unix.Stat_t) error) error {
	seen := map[inode]bool{}
	var below func(dir *os.File, path []string) error
	below = func(dir *os.File, path []string) error {
		names, _ := dir.Readdirnames(-1)
		for _, name := range names {
			st, err := lstat(dir, name)
			if err != nil {
				continue
			}
			if isType(st.Mode, unix.S_IFREG) && !seen[inodeOf(st)] {
				if st.Nlink > 1 {
					seen[inodeOf(st)] = true
				}
				err = fn(dir, append(path, name), st)
			} else if isType(st.Mode, unix.S_IFDIR) && len(path) < MaxDepth {
				if sub, failed := open(dir, name, unix.O_DIRECTORY); failed == nil {
					err = errors.Join(below(sub, append(path, name)), sub.Close())
				}
			}
			if err := errors.Join(err, ctx.Err()); err != nil {
				return err
			}
		}
		return nil
	}
	own, err := open(dir, ".", unix.O_DIRECTORY) // with its own position
	if err != nil {
		return err
	}
	defer own.Close()
	return below(own, nil)
}

type inode struct{ device, number uint64 }

func inodeOf(st *unix.Stat_t) inode { return inode{uint64(st.Dev), st.Ino} }
