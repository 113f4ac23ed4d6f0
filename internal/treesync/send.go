package treesync

import (
	"bufio"
	"context"
	"encoding/gob"
	"errors"
	"fmt"
	"io"
	"maps"
	"os"
	"path"
	"slices"
	"time"

	"golang.org/x/sys/unix"
)

const (
	// SettleTime is how long ago a file must have changed before a later change is sure to give it another stamp.
	// A round reads the files again that were younger in the round before.
	SettleTime = time.Second
	// progressEvery is the longest time without a message, unless the disk hangs.
	progressEvery = 200 * time.Millisecond
)

// errChanged is returned by the last round if something still writes to the source.
var errChanged = errors.New("it changed during the last round of the copy: stop the program that writes to it")

// Send is the source's part of one round: it reads the receiver's list from in, and writes the changes to out. With
// last, it fails if it sees the source change.
func Send(ctx context.Context, dir string, in io.Reader, out io.Writer, last bool) error {
	root, err := os.Open(dir)
	if err != nil {
		return err
	}
	defer root.Close()
	w := bufio.NewWriterSize(out, 4*blockSize)
	s := &sender{ctx: ctx, w: w, enc: gob.NewEncoder(w), last: last, have: map[string]listed{}, links: map[inode]string{},
		buf: make([]byte, blockSize), stamps: showsAllWrites(root)}
	var file listed
	for dec := gob.NewDecoder(io.LimitReader(in, maxList)); ; s.have[file.Path] = file {
		file = listed{}
		if err := dec.Decode(&file); err != nil {
			return fmt.Errorf("read the receiver's list of files: %w", err)
		}
		if file.Path == "" {
			break
		}
	}
	if file.Measure {
		var total int64
		err := walk(ctx, root, func(_ *os.File, _ []string, st *unix.Stat_t) error {
			total += diskSize(st)
			return s.progress(0)
		})
		if err := errors.Join(err, s.enc.Encode(entry{Kind: kindTotal, Size: total})); err != nil {
			return err
		}
	}
	if err := s.directory(root, ".", ".", 0); err != nil {
		return err
	}
	return w.Flush()
}

// showsAllWrites reports whether a file's stamp changes with the first write through a memory mapping after the
// file's pages were written back. tmpfs and ZFS, for instance, don't promise that.
func showsAllWrites(dir *os.File) bool {
	var fs unix.Statfs_t
	known := []uint32{unix.EXT4_SUPER_MAGIC, unix.XFS_SUPER_MAGIC, unix.BTRFS_SUPER_MAGIC, unix.F2FS_SUPER_MAGIC}
	return unix.Fstatfs(int(dir.Fd()), &fs) == nil && slices.Contains(known, uint32(fs.Type))
}

type sender struct {
	ctx    context.Context
	w      *bufio.Writer
	enc    *gob.Encoder
	last   bool
	stamps bool              // see showsAllWrites
	have   map[string]listed // by path
	links  map[inode]string  // the first path of each file with several
	buf    []byte
	done   int64
	told   time.Time
}

// progress counts bytes as handled, and tells the receiver from time to time.
func (s *sender) progress(bytes int64) error {
	if s.done += bytes; time.Since(s.told) < progressEvery {
		return nil
	}
	s.told = time.Now()
	return errors.Join(s.ctx.Err(), s.enc.Encode(entry{Kind: kindProgress, Size: s.done}), s.w.Flush())
}

// vanished returns nil for an error that only says that a name is gone or has another type. A later round sends it.
func (s *sender) vanished(err error) error {
	for _, e := range []error{unix.ENOENT, unix.ENOTDIR, unix.ELOOP, unix.ENXIO, unix.EINVAL, errChanged} {
		if errors.Is(err, e) && !s.last {
			return nil
		}
	}
	return err
}

func (s *sender) directory(parent *os.File, name, full string, depth int) error {
	if depth > MaxDepth {
		return fmt.Errorf("directories are nested more than %d deep", MaxDepth)
	}
	dir, err := open(parent, name, unix.O_DIRECTORY)
	if err != nil {
		return named(full, s.vanished(err))
	}
	defer dir.Close()
	st, err := fstat(dir)
	if err != nil {
		return named(full, err)
	}
	m, err := readMeta(at(dir, "."), st)
	if err != nil {
		return named(full, s.vanished(err))
	}
	names, err := dir.Readdirnames(-1)
	if err != nil {
		return named(full, s.vanished(err))
	}
	slices.Sort(names)
	if err := s.enc.Encode(entry{Kind: kindEnter, Name: name}); err != nil {
		return err
	}
	for _, name := range names {
		st, err := lstat(dir, name)
		switch full := path.Join(full, name); {
		case err != nil:
			err = named(full, s.vanished(err))
		case isType(st.Mode, unix.S_IFDIR):
			err = s.directory(dir, name, full, depth+1)
		default:
			err = named(full, s.other(dir, name, full, st))
		}
		if err := errors.Join(err, s.progress(0)); err != nil {
			return err
		}
	}
	if err := s.unchanged(dir, st); err != nil {
		return named(full, err)
	}
	return s.enc.Encode(entry{Kind: kindLeave, Meta: m})
}

// unchanged returns errChanged in the last round if a file isn't as it was.
func (s *sender) unchanged(f *os.File, was *unix.Stat_t) error {
	if !s.last {
		return nil
	}
	st, err := fstat(f)
	if err == nil && stampOf(st) != stampOf(was) {
		return errChanged
	}
	return err
}

func named(path string, err error) error {
	if err != nil {
		return fmt.Errorf("%s: %w", path, err)
	}
	return nil
}

// other sends what is no directory.
func (s *sender) other(dir *os.File, name, full string, st *unix.Stat_t) error {
	if first, ok := s.links[inodeOf(st)]; ok {
		return s.enc.Encode(entry{Kind: kindLink, Name: name, Target: first})
	}
	sent := func() {
		if st.Nlink > 1 {
			s.links[inodeOf(st)] = full
		}
	}
	regular := isType(st.Mode, unix.S_IFREG)
	if regular && s.have[full].Stamp == stampOf(st) {
		sent()
		return errors.Join(s.enc.Encode(entry{Kind: kindSame, Name: name}), s.progress(diskSize(st)))
	}
	m, err := readMeta(at(dir, name), st)
	if err != nil {
		return s.vanished(err)
	}
	if !regular {
		e := entry{Kind: kindSpecial, Name: name, Meta: m}
		if isType(st.Mode, unix.S_IFLNK) {
			if e.Target, err = os.Readlink(at(dir, name)); err != nil {
				return s.vanished(err)
			}
		}
		sent()
		return s.enc.Encode(e)
	}
	f, err := open(dir, name, unix.O_RDONLY)
	if err != nil {
		return s.vanished(err)
	}
	defer f.Close()
	if now, err := fstat(f); err != nil || inodeOf(now) != inodeOf(st) || !isType(now.Mode, unix.S_IFREG) {
		return s.vanished(errors.Join(err, errChanged))
	}
	sent()
	return s.file(f, st, name, unpack(s.have[full].Blocks), m)
}

// file sends the blocks of a regular file that the receiver lacks.
func (s *sender) file(f *os.File, st *unix.Stat_t, name string, have blocks, m *meta) error {
	end := entry{Kind: kindEnd, Meta: m}
	// Writing the pages back makes the next write through a memory mapping change the stamp.
	const writeBack = unix.SYNC_FILE_RANGE_WAIT_BEFORE | unix.SYNC_FILE_RANGE_WRITE | unix.SYNC_FILE_RANGE_WAIT_AFTER
	if s.stamps && !s.last && time.Since(time.Unix(st.Ctim.Unix())) > SettleTime && unix.SyncFileRange(int(f.Fd()), 0, 0, writeBack) == nil {
		end.Stamp = stampOf(st)
	}
	if err := s.enc.Encode(entry{Kind: kindFile, Name: name, Size: st.Size, Sparse: isSparse(st)}); err != nil {
		return err
	}
	now := blocks{}
	err := scan(s.ctx, f, st, s.buf, func(index int64, data []byte) error {
		if now[index] = hashOf(data); now[index] != have[index] {
			if err := s.enc.Encode(entry{Kind: kindBlock, Index: index, Size: int64(len(data))}); err != nil {
				return err
			}
			if _, err := s.w.Write(data); err != nil {
				return err
			}
		}
		return s.progress(int64(len(data)))
	})
	if err := errors.Join(err, s.unchanged(f, st)); err != nil {
		return err
	}
	for _, index := range slices.Sorted(maps.Keys(have)) {
		if _, ok := now[index]; !ok && index >= 0 && index < blockCount(st.Size) {
			if err := s.enc.Encode(entry{Kind: kindHole, Index: index}); err != nil {
				return err
			}
		}
	}
	end.Sum = hashOf(now.pack())
	return s.enc.Encode(end)
}

func blockCount(size int64) int64 { return size/blockSize + min(size%blockSize, 1) }
