package treesync

import (
	"bufio"
	"context"
	"crypto/rand"
	"encoding/gob"
	"errors"
	"fmt"
	"io"
	"maps"
	"os"
	"path"
	"strings"

	"golang.org/x/sys/unix"

	"github.com/shoalnet/shoal/internal/kernel/inodeflags"
)

var errProtocol = errors.New("the sender's message makes no sense")

// A DiskError says that the receiver can't store the copy. Another round won't help.
type DiskError struct{ Err error }

func (e *DiskError) Error() string { return e.Err.Error() }
func (e *DiskError) Unwrap() error { return e.Err }

// linkError is a failure of the connection.
type linkError struct{ error }

func (e linkError) Unwrap() error { return e.error }

// Receiver keeps a copy in a directory, which nothing else may change. It goes on with what an earlier Receiver has
// left there. It is not safe for concurrent use.
type Receiver struct {
	Dir string
	// Progress is told how many of the source's bytes a round has handled, and how many there are. It may be nil.
	Progress func(done, total int64)

	temporary bool // see Mirror

	key   []byte
	keyed func([]byte) hash
	tree  *folder // nil: Dir wasn't read yet
	total int64   // 0: not measured yet
}

// folder has the directories and regular files of a directory of the copy. A file's further names are not in it.
type folder struct {
	folders map[string]*folder
	files   map[string]*file
	locks   inodeflags.Flags // that it gets in the last round
}

type file struct {
	stamp  stamp // of the source's file, if this one is complete
	size   int64
	blocks blocks
	locks  inodeflags.Flags // that it gets in the last round
}

func newFolder() *folder { return &folder{folders: map[string]*folder{}, files: map[string]*file{}} }

// Resume reads the files that an earlier Receiver has left. Round calls it if it wasn't called before.
func (r *Receiver) Resume(ctx context.Context) error {
	if r.tree != nil {
		return nil
	}
	if r.key == nil {
		r.key = make([]byte, 16)
		_, _ = rand.Read(r.key) // never fails
		var ok bool
		if r.keyed, ok = keyedHash(r.key); !ok {
			r.key = []byte{0} // no key; a sender of 1.1.0 takes nil for an older receiver
		}
	}
	if err := inodeflags.Unlock(r.Dir); err != nil {
		return &DiskError{err}
	}
	root, err := os.Open(r.Dir)
	if err != nil {
		return &DiskError{err}
	}
	defer root.Close()
	tree, buf := newFolder(), make([]byte, blockSize)
	err = walk(ctx, root, func(dir *os.File, path []string, st *unix.Stat_t) error {
		if !isType(st.Mode, unix.S_IFREG) {
			return nil
		}
		in, name := tree, path[len(path)-1]
		for _, parent := range path[:len(path)-1] {
			if in.folders[parent] == nil {
				in.folders[parent] = newFolder()
			}
			in = in.folders[parent]
		}
		f, err := open(dir, name, unix.O_RDONLY)
		if err != nil {
			return err
		}
		defer f.Close()
		in.files[name] = &file{size: st.Size, blocks: blocks{}}
		return scan(ctx, f, st, 0, blockCount(st.Size), buf, func(index int64, data []byte) error {
			in.files[name].blocks[index] = r.keyed(data)
			return nil
		})
	})
	if err != nil {
		return &DiskError{err}
	}
	r.tree = tree
	return nil
}

// Round is the receiver's part of one round: it writes its list to out, and applies the changes that it reads from
// in. It returns how many bytes of files it has written, once they are on the disk. After an error, another round
// goes on from where this one ended.
func (r *Receiver) Round(ctx context.Context, in io.Reader, out io.Writer) (written int64, err error) {
	if err := r.Resume(ctx); err != nil {
		return 0, err
	}
	w := bufio.NewWriterSize(out, blockSize)
	enc := gob.NewEncoder(w)
	if err := errors.Join(r.tree.list(enc, "."), enc.Encode(listed{Measure: r.total == 0, Key: r.key}), w.Flush()); err != nil {
		return 0, err
	}
	root, err := os.OpenRoot(r.Dir)
	if err != nil {
		return 0, &DiskError{err}
	}
	defer root.Close()
	dir, err := root.Open(".")
	if err != nil {
		return 0, &DiskError{err}
	}
	defer dir.Close()
	x := &round{Receiver: r, ctx: ctx, root: root, in: bufio.NewReader(in), buf: make([]byte, blockSize), hash: hashOf}
	x.dec = gob.NewDecoder(x.in)
	err = x.all(dir)
	if link := (linkError{}); errors.As(err, &link) {
		return x.written, link.error
	}
	if err != nil {
		r.tree = nil // a call that has failed may have done a part of its work
		return x.written, &DiskError{err}
	}
	return x.written, nil
}

func (f *folder) list(enc *gob.Encoder, dir string) error {
	for name, file := range f.files {
		if err := enc.Encode(listed{Path: path.Join(dir, name), Stamp: file.stamp, Blocks: file.blocks.pack()}); err != nil {
			return err
		}
	}
	for name, sub := range f.folders {
		if err := sub.list(enc, path.Join(dir, name)); err != nil {
			return err
		}
	}
	return nil
}

// round is the state of one Round.
type round struct {
	*Receiver
	ctx     context.Context
	root    *os.Root
	in      *bufio.Reader
	dec     *gob.Decoder
	buf     []byte
	written int64
	hash    func([]byte) hash // the sender's
	last    bool
}

// next returns the next entry that isn't about progress.
func (r *round) next() (entry, error) {
	for {
		var e entry
		if err := errors.Join(r.ctx.Err(), r.dec.Decode(&e)); err != nil {
			return e, linkError{err}
		}
		if e.Kind != kindProgress {
			return e, nil
		}
		if r.last = r.last || e.Last; e.Keyed {
			r.hash = r.keyed
		}
		r.tell(e.Size)
	}
}

func (r *round) tell(done int64) {
	if r.Progress != nil {
		r.Progress(min(done, r.total), r.total)
	}
}

func (r *round) all(dir *os.File) error {
	e, err := r.next()
	if err == nil && e.Kind == kindTotal {
		if err := r.hasRoomForAll(dir, e); err != nil {
			return err
		}
		r.total = e.Size
		e, err = r.next()
	}
	if err != nil {
		return err
	}
	if e.Kind != kindEnter {
		return errProtocol
	}
	if len(r.tree.files)+len(r.tree.folders) == 0 {
		_ = applyEarlyFlags(dir, e.Flags) // the directory's end checks them
	}
	if err := r.directory(dir, ".", r.tree, 0); err != nil {
		return err
	}
	if r.temporary {
		return nil
	}
	if r.last {
		locked, err := r.tree.lock(dir, ".")
		if locked {
			r.tree = nil // Resume unlocks the copy for a further round
		}
		if err != nil {
			return err
		}
	}
	if err := unix.Syncfs(int(dir.Fd())); err != nil {
		return fmt.Errorf("write the copy to the disk: %w", err)
	}
	r.tell(r.total)
	return nil
}

// hasRoomForAll fails if the disk has no room for what the copy still lacks of the source.
func (r *round) hasRoomForAll(dir *os.File, total entry) error {
	_, have, err := measure(r.ctx, dir, func() error { return nil })
	if err != nil {
		return err
	}
	return hasRoom(dir, usage{total.Disk.Bytes - have.Bytes, total.Disk.Inodes - have.Inodes})
}

// directory applies the entries up to the end of a directory.
func (r *round) directory(dir *os.File, full string, in *folder, depth int) error {
	seen := map[string]bool{}
	for {
		e, err := r.next()
		if err != nil {
			return err
		}
		if e.Kind == kindLeave {
			return named(full, r.leave(dir, in, seen, e.Meta))
		}
		if e.Name == "" || e.Name == "." || e.Name == ".." || strings.ContainsAny(e.Name, "/\x00") || seen[e.Name] {
			return errProtocol
		}
		seen[e.Name] = true
		if e.Kind != kindSame {
			if err := hasRoomForName(dir, e.Name); err != nil {
				return named(path.Join(full, e.Name), err)
			}
		}
		switch full := path.Join(full, e.Name); e.Kind {
		case kindEnter:
			err = r.enter(dir, e, full, in, depth+1)
		case kindSame:
			if in.files[e.Name] == nil {
				err = errProtocol
			}
		case kindLink:
			err = named(full, r.link(dir, full, in, e))
		case kindSpecial:
			err = named(full, special(dir, in, e))
		case kindFile:
			err = named(full, r.file(dir, in, e))
		default:
			err = errProtocol
		}
		if err != nil {
			return err
		}
	}
}

// remove takes whatever has a name out of a directory of the copy.
func remove(dir *os.File, in *folder, name string) error {
	delete(in.files, name)
	delete(in.folders, name)
	if err := unix.Unlinkat(int(dir.Fd()), name, 0); err == nil || errors.Is(err, unix.ENOENT) {
		return nil
	}
	return os.RemoveAll(at(dir, name))
}

func (r *round) enter(parent *os.File, e entry, full string, in *folder, depth int) error {
	if depth > MaxDepth {
		return errProtocol
	}
	name, isNew := e.Name, in.folders[e.Name] == nil
	if isNew {
		if err := errors.Join(remove(parent, in, name), unix.Mkdirat(int(parent.Fd()), name, 0o700)); err != nil {
			return named(full, err)
		}
		in.folders[name] = newFolder()
	}
	dir, err := open(parent, name, unix.O_DIRECTORY)
	if err != nil {
		return named(full, err)
	}
	defer dir.Close()
	if isNew && !r.temporary {
		if err := applyEarlyFlags(dir, e.Flags); err != nil {
			return named(full, err)
		}
	}
	return r.directory(dir, full, in.folders[name], depth)
}

// leave removes the names that the source no longer has, and completes the directory.
func (r *round) leave(dir *os.File, in *folder, seen map[string]bool, m *meta) error {
	again, err := open(dir, ".", unix.O_DIRECTORY) // Btrfs lists only the names that were there when it was opened
	if err != nil {
		return err
	}
	names, err := again.Readdirnames(-1)
	if err := errors.Join(err, again.Close()); err != nil {
		return err
	}
	for _, name := range names {
		if seen[name] {
			delete(seen, name)
		} else if err := remove(dir, in, name); err != nil {
			return err
		}
	}
	for name := range seen {
		return fmt.Errorf("%s is missing in the copy", name)
	}
	if err := m.apply(at(dir, "."), unix.S_IFDIR); err != nil || r.temporary {
		return err
	}
	in.locks = m.Flags & inodeflags.Locks
	return applyFlags(dir, m.Flags)
}

func (r *round) link(dir *os.File, full string, in *folder, e entry) error {
	if err := remove(dir, in, e.Name); err != nil {
		return err
	}
	return r.root.Link(e.Target, full)
}

func special(dir *os.File, in *folder, e entry) error {
	if e.Meta == nil {
		return errProtocol
	}
	err := remove(dir, in, e.Name)
	if err != nil {
		return err
	}
	kind := e.Meta.Mode & unix.S_IFMT
	switch kind {
	case unix.S_IFLNK:
		err = unix.Symlinkat(e.Target, int(dir.Fd()), e.Name)
	case unix.S_IFCHR, unix.S_IFBLK, unix.S_IFIFO, unix.S_IFSOCK:
		err = unix.Mknodat(int(dir.Fd()), e.Name, kind|0o600, int(e.Meta.Device))
	default:
		err = errProtocol
	}
	if err != nil {
		return err
	}
	return e.Meta.apply(at(dir, e.Name), kind)
}

// file applies the entries up to the end of a regular file.
func (r *round) file(dir *os.File, in *folder, head entry) error {
	have, flags := in.files[head.Name], unix.O_RDWR
	if have == nil {
		if err := remove(dir, in, head.Name); err != nil {
			return err
		}
		have, flags = &file{blocks: blocks{}}, flags|unix.O_CREAT|unix.O_EXCL
	}
	f, err := open(dir, head.Name, flags)
	if err != nil {
		return err
	}
	defer f.Close()
	in.files[head.Name], have.stamp = have, stamp{}
	if flags&unix.O_CREAT != 0 && head.Flags != 0 {
		if err := applyEarlyFlags(f, head.Flags); err != nil {
			return err
		}
	}
	if err := have.resize(f, head.Size); err != nil {
		return err
	}
	before := r.written
	for {
		e, err := r.next()
		if err != nil {
			return err
		}
		if e.Kind == kindEnd {
			if r.hash(have.blocks.pack()) != e.Sum {
				return errors.New("the copy differs from the source: check the disks of both nodes")
			}
			have.stamp = e.Stamp
			if err := e.Meta.apply(at(dir, head.Name), unix.S_IFREG); err != nil || r.temporary {
				return err
			}
			if r.written-before >= blockSize/2 {
				_ = unix.SyncFileRange(int(f.Fd()), 0, 0, unix.SYNC_FILE_RANGE_WRITE) // only a hint
			}
			have.locks = e.Meta.Flags & inodeflags.Locks
			return applyFlags(f, e.Meta.Flags)
		}
		if e.Index < 0 || e.Index >= blockCount(have.size) {
			return errProtocol
		}
		data := r.buf[:min(blockSize, have.size-e.Index*blockSize)]
		switch {
		case e.Kind == kindHole:
			delete(have.blocks, e.Index)
			err = punch(f, e.Index*blockSize, len(data))
		case e.Kind == kindBlock && e.Size == int64(len(data)):
			err = r.block(f, have, e.Index, data, head.Sparse)
		default:
			err = errProtocol
		}
		if err != nil {
			return err
		}
	}
}

// resize changes the length of a file. The block in which the shorter length ends is no longer the one of its hash.
func (have *file) resize(f *os.File, size int64) error {
	if size == have.size {
		return nil
	}
	if size < 0 {
		return errProtocol
	}
	maps.DeleteFunc(have.blocks, func(index int64, _ hash) bool { return index >= blockCount(size) })
	shorter := min(size, have.size)
	if _, ok := have.blocks[shorter/blockSize]; ok && shorter%blockSize != 0 {
		have.blocks[shorter/blockSize] = hash{}
	}
	have.size = size
	return f.Truncate(size)
}

// writeAhead is after how many bytes the receiver has the kernel begin to write a file to the disk.
const writeAhead = 8 << 20

// block reads a block from the connection, writes it, and notes the hash of what the file has there now.
func (r *round) block(f *os.File, have *file, index int64, data []byte, sparse bool) error {
	if _, err := io.ReadFull(r.in, data); err != nil {
		return linkError{err}
	}
	offset := index * blockSize
	_, had := have.blocks[index]
	if !had || sparse {
		if err := hasRoom(f, usage{Bytes: int64(len(data))}); err != nil {
			return err
		}
	}
	var err error
	if sparse {
		err = writeSparse(f, offset, data, had)
	} else {
		_, err = f.WriteAt(data, offset)
	}
	if err == nil && !r.temporary {
		_, err = f.ReadAt(data, offset)
	}
	if err != nil {
		return err
	}
	have.blocks[index] = r.hash(data)
	r.written += int64(len(data))
	if end := offset + blockSize; end%writeAhead == 0 && !r.temporary {
		_ = unix.SyncFileRange(int(f.Fd()), end-writeAhead, writeAhead, unix.SYNC_FILE_RANGE_WRITE) // only a hint
	}
	return nil
}

// writeSparse writes a block, with holes in the place of pages of zeros.
func writeSparse(f *os.File, offset int64, data []byte, had bool) error {
	if had {
		if err := punch(f, offset, len(data)); err != nil {
			return err
		}
	}
	for from := 0; from < len(data); {
		to := from
		for to < len(data) && !isZero(data[to:min(to+pageSize, len(data))]) {
			to = min(to+pageSize, len(data))
		}
		if _, err := f.WriteAt(data[from:to], offset+int64(from)); err != nil {
			return err
		}
		from = to + pageSize
	}
	return nil
}

// punch makes a part of a file a hole, or zeros on a file system without holes.
func punch(f *os.File, offset int64, size int) error {
	err := unix.Fallocate(int(f.Fd()), unix.FALLOC_FL_PUNCH_HOLE|unix.FALLOC_FL_KEEP_SIZE, offset, int64(size))
	if errors.Is(err, unix.EOPNOTSUPP) {
		_, err = f.WriteAt(zeros[:size], offset)
	}
	return err
}
