package treesync

import (
	"bufio"
	"cmp"
	"context"
	"encoding/gob"
	"errors"
	"fmt"
	"io"
	"maps"
	"os"
	"path"
	"runtime"
	"slices"
	"sync"
	"time"

	"golang.org/x/sys/unix"

	"github.com/shoalnet/shoal/internal/base/sleep"
)

const (
	// SettleTime is how long ago a file must have changed before a later change is sure to give it another stamp.
	// A round reads the files again that were younger in the round before.
	SettleTime = time.Second
	// progressEvery is the longest time without a message, unless the disk hangs.
	progressEvery = 200 * time.Millisecond
	// leaseWait is how long a program may take to give up its lease. By default the kernel ends it after 45 s.
	leaseWait = 2 * time.Minute
	// closeWait is how long the last round waits for a file to be closed. io_uring does that after its program's end.
	closeWait = 10 * time.Second
	// Up to maxReaders goroutines compare a file with its copy, each at least minShare blocks.
	maxReaders = 4
	minShare   = 32
)

// Errors of the last round.
var (
	ErrChanged = errors.New("it changed during the last round of the copy: stop the program that writes to it")
	ErrLeased  = errors.New("a program keeps its lease on it: stop that program")
	errOpen    = errors.New("a program on the node still has it open for writing: stop that program")
)

// Send is the source's part of one round: it reads the receiver's list from in, and writes the changes to out. With
// last, the writers have ended, and it fails if it sees the source change or finds a file open for writing.
func Send(ctx context.Context, dir string, in io.Reader, out io.Writer, last bool) error {
	return (&sender{ctx: ctx, last: last}).send(dir, in, out)
}

type sender struct {
	ctx    context.Context
	last   bool
	mirror *Mirror // nil: the receiver is on another machine

	hash    func([]byte) hash
	have    map[string]listed // by path
	links   map[inode]string  // the first path of each file with several
	stamps  map[uint64]bool   // showsAllWrites, by device
	buffers [maxReaders][]byte

	mu   sync.Mutex // guards the rest while several goroutines read a file
	w    *bufio.Writer
	enc  *gob.Encoder
	done int64
	told time.Time
}

func (s *sender) send(dir string, in io.Reader, out io.Writer) error {
	root, err := os.Open(dir)
	if err != nil {
		return err
	}
	defer root.Close()
	s.w = bufio.NewWriterSize(out, 4*blockSize)
	s.enc, s.have, s.links, s.stamps = gob.NewEncoder(s.w), map[string]listed{}, map[inode]string{}, map[uint64]bool{}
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
	first := entry{Kind: kindProgress, Last: s.last}
	s.hash, first.Keyed = keyedHash(file.Key)
	if err := s.enc.Encode(first); err != nil {
		return err
	}
	if file.Measure {
		size, disk, err := measure(s.ctx, root, func() error { return s.progress(0) })
		if err := errors.Join(err, s.enc.Encode(entry{Kind: kindTotal, Size: size, Disk: disk})); err != nil {
			return err
		}
	}
	if err := s.directory(root, ".", ".", 0); err != nil {
		return err
	}
	return s.w.Flush()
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
	for _, e := range []error{unix.ENOENT, unix.ENOTDIR, unix.ELOOP, unix.ENXIO, unix.EINVAL, ErrChanged} {
		if errors.Is(err, e) && !s.last {
			return nil
		}
	}
	return err
}

// meta reads what a file has beside its contents. f is the file if it is regular or a directory, and otherwise nil.
func (s *sender) meta(path string, st *unix.Stat_t, f *os.File) (*meta, error) {
	m, err := readMeta(path, st)
	if err == nil && f != nil && s.mirror == nil {
		err = m.readFlags(f)
	}
	return m, err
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
	m, err := s.meta(at(dir, "."), st, dir)
	if err != nil {
		return named(full, s.vanished(err))
	}
	names, err := dir.Readdirnames(-1)
	if err != nil {
		return named(full, s.vanished(err))
	}
	slices.Sort(names)
	if err := s.enc.Encode(entry{Kind: kindEnter, Name: name, Flags: m.Flags}); err != nil {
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

// unchanged returns ErrChanged in the last round if a file isn't as it was.
func (s *sender) unchanged(f *os.File, was *unix.Stat_t) error {
	if !s.last {
		return nil
	}
	st, err := fstat(f)
	if err == nil && stampOf(st) != stampOf(was) {
		return ErrChanged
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
	if !isType(st.Mode, unix.S_IFREG) {
		e, err := s.special(dir, name, st)
		if err != nil {
			return s.vanished(err)
		}
		sent()
		return s.enc.Encode(e)
	}
	if s.have[full].Stamp == atRest(st) {
		sent()
		return errors.Join(s.enc.Encode(entry{Kind: kindSame, Name: name}), s.progress(diskSize(st)))
	}
	f, err := s.open(dir, name)
	if err != nil {
		return s.vanished(err)
	}
	defer f.Close()
	if now, err := fstat(f); err != nil || inodeOf(now) != inodeOf(st) || !isType(now.Mode, unix.S_IFREG) {
		return s.vanished(errors.Join(err, ErrChanged))
	}
	end := entry{Kind: kindEnd}
	if st, end.Stamp, err = s.settle(dir, f, st); err != nil {
		return err
	}
	if end.Meta, err = s.meta(at(dir, name), st, f); err != nil {
		return s.vanished(err)
	}
	sent()
	return s.file(f, st, name, unpack(s.have[full].Blocks), end)
}

func (s *sender) special(dir *os.File, name string, st *unix.Stat_t) (e entry, err error) {
	e = entry{Kind: kindSpecial, Name: name}
	if e.Meta, err = s.meta(at(dir, name), st, nil); err == nil && isType(st.Mode, unix.S_IFLNK) {
		e.Target, err = os.Readlink(at(dir, name))
	}
	return e, err
}

// open opens a regular file. The first try asks the holder of a write lease to give that up, and open waits for it.
func (s *sender) open(dir *os.File, name string) (*os.File, error) {
	f, err := open(dir, name, unix.O_RDONLY)
	if !errors.Is(err, unix.EWOULDBLOCK) {
		return f, err
	}
	if s.mirror != nil && s.last { // the holder is frozen
		s.mirror.metLease = true
		return nil, ErrLeased
	}
	if f, err = s.openLeased(dir, name); err == nil && s.mirror != nil {
		s.mirror.keepOpen(f)
	}
	return f, err
}

// openLeased waits in the kernel, where it counts as a reader. So the holder can't take its lease again at once.
func (s *sender) openLeased(dir *os.File, name string) (*os.File, error) {
	place, err := open(dir, name, unix.O_PATH)
	if err != nil {
		return nil, err
	}
	if st, err := fstat(place); err != nil || !isType(st.Mode, unix.S_IFREG) {
		return nil, errors.Join(ErrChanged, err, place.Close())
	}
	type result struct {
		f   *os.File
		err error
	}
	opened, left := make(chan result), make(chan struct{})
	defer close(left)
	go func() { // ends with the lease
		defer place.Close()
		f, err := os.Open(descriptor(place))
		select {
		case opened <- result{f, err}:
		case <-left:
			_ = f.Close()
		}
	}()
	for limit := time.Now().Add(leaseWait); ; {
		select {
		case r := <-opened:
			return r.f, r.err
		default:
		}
		if err := s.wait(limit, ErrLeased); err != nil {
			return nil, err
		}
	}
}

// wait sleeps for a moment, or returns late after the limit.
func (s *sender) wait(limit time.Time, late error) error {
	if time.Now().After(limit) {
		return late
	}
	sleep.For(s.ctx, time.Millisecond)
	return errors.Join(s.ctx.Err(), s.progress(0))
}

// settle looks for the writers of a file before it is read. In the last round it waits until no write is in flight.
// It returns the file's state, and the stamp by which a later round may skip the file.
func (s *sender) settle(dir, f *os.File, st *unix.Stat_t) (*unix.Stat_t, stamp, error) {
	shows, known := s.stamps[uint64(st.Dev)]
	if !known {
		shows = showsAllWrites(f)
		s.stamps[uint64(st.Dev)] = shows
	}
	if s.mirror != nil && s.mirror.metLease && !s.last && writersOf(f) != writersNone {
		s.mirror.keepOpen(f) // its lease may be between two holds
	}
	switch {
	case !shows:
		return st, stamp{}, nil
	case !s.last:
		if time.Since(time.Unix(st.Ctim.Unix())) > SettleTime && writersOf(f) == writersNone {
			return st, atRest(st), nil
		}
		return st, stamp{}, nil
	case s.mirror != nil:
		if writersOf(f) != writersNone {
			awaitDirectWrites(dir, f)
		}
	default:
		for limit := time.Now().Add(closeWait); writersOf(f) == writersSome; {
			if err := s.wait(limit, errOpen); err != nil {
				return nil, stamp{}, err
			}
		}
	}
	st, err := fstat(f) // the end of a write may have changed the size
	return st, stamp{}, err
}

// file sends the blocks of a regular file that the receiver lacks, and then end.
func (s *sender) file(f *os.File, st *unix.Stat_t, name string, have blocks, end entry) error {
	head := entry{Kind: kindFile, Name: name, Size: st.Size, Sparse: isSparse(st), Flags: end.Meta.Flags}
	if err := s.enc.Encode(head); err != nil {
		return err
	}
	now := make(blocks, len(have))
	// A new file is sent in its order. Of a known one few blocks are sent, and the writers may be waiting.
	readers := int64(max(1, min(len(have)/minShare, maxReaders, runtime.GOMAXPROCS(0))))
	errs := make([]error, readers)
	var wg sync.WaitGroup
	for i := range readers {
		if s.buffers[i] == nil {
			s.buffers[i] = make([]byte, blockSize)
		}
		read := func() {
			count := blockCount(st.Size)
			errs[i] = scan(s.ctx, f, st, count*i/readers, count*(i+1)/readers, s.buffers[i], func(index int64, data []byte) error {
				return s.block(index, data, have, now)
			})
		}
		if i < readers-1 {
			wg.Go(read)
		} else {
			read()
		}
	}
	wg.Wait()
	if err := cmp.Or(cmp.Or(errs...), s.unchanged(f, st)); err != nil {
		return err
	}
	for _, index := range slices.Sorted(maps.Keys(have)) {
		if _, ok := now[index]; !ok && index >= 0 && index < blockCount(st.Size) {
			if err := s.enc.Encode(entry{Kind: kindHole, Index: index}); err != nil {
				return err
			}
		}
	}
	end.Sum = s.hash(now.pack())
	return s.enc.Encode(end)
}

// block adds a block's hash to now, and sends the block if the receiver has another.
func (s *sender) block(index int64, data []byte, have, now blocks) error {
	sum := s.hash(data)
	s.mu.Lock()
	defer s.mu.Unlock()
	if now[index] = sum; sum != have[index] {
		if err := s.enc.Encode(entry{Kind: kindBlock, Index: index, Size: int64(len(data))}); err != nil {
			return err
		}
		if _, err := s.w.Write(data); err != nil {
			return err
		}
	}
	return s.progress(int64(len(data)))
}

func blockCount(size int64) int64 { return size/blockSize + min(size%blockSize, 1) }
