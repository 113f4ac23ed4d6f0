package treesync

import (
	"context"
	"errors"
	"io"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"time"

	"golang.org/x/sys/unix"

	"github.com/shoalnet/shoal/internal/kernel/writes"
)

// Writers is what a round may assume of the programs that write to the source.
type Writers int

// Values of Writers.
const (
	Running Writers = iota
	Frozen          // they stand still, with their files open
	Ended           // the round is the last, and fails if it sees a change or finds a file open for writing
)

// Sent is what a round has done.
type Sent struct {
	Bytes int64 // of files' contents
	// Still is set if the kernel has reported no change since the round before.
	Still bool
	// Work is how long it took, without the waits for the receiver and for flushes.
	Work time.Duration
	// Disturbed says why a Frozen round hasn't made the copy one of a moment: ErrChanged or ErrLeased.
	Disturbed error
}

// Source is the sending side of a copy. Its first round compares all files with the receiver's list. Later ones follow:
// they send what has changed since. It is not safe for concurrent use. Call Close after its last round.
type Source struct {
	Dir string
	// Scratch is a directory for a temporary file. It is empty if the receiver can't follow.
	Scratch string
	// Lasting is set for a copy that is kept up for long. Otherwise a small source isn't worth the kernel's reports.
	Lasting bool

	temporary bool // see Mirror
	known     *known
	locked    map[*object]bool
	untracked error

	leased   map[inode]*os.File
	metLease bool // in a frozen round

	unchecked []*object
	checked   int64 // bytes of the last of them
}

// Follows reports whether the next round needs no list.
func (s *Source) Follows() bool { return s.known != nil && s.Scratch != "" }

// Untracked says why each round has to read all files that are open for writing, or returns nil.
func (s *Source) Untracked() error { return s.untracked }

// Send is the source's part of one round. It reads the receiver's list from in unless it follows, and writes the changes
// to out. After an error, the next round compares.
func (s *Source) Send(ctx context.Context, in io.Reader, out io.Writer, writers Writers) (sent Sent, err error) {
	defer func() {
		if err != nil {
			s.Reset()
		}
	}()
	root, err := os.Open(s.Dir)
	if err != nil {
		return sent, err
	}
	defer root.Close()
	x := newSender(ctx, s, out, writers)
	if !s.Follows() {
		s.Reset()
		s.watch(ctx, root)
		if err := x.readList(root, in); err != nil {
			return sent, err
		}
	}
	return x.all(root)
}

// A source is small if reading all of it takes a few milliseconds.
const (
	smallBytes = 16 << 20
	smallFiles = 1000
)

func isSmall(ctx context.Context, root *os.File) bool {
	var bytes, files int64
	return walk(ctx, root, func(_ *os.File, _ []string, st *unix.Stat_t) error {
		if bytes, files = bytes+diskSize(st), files+1; bytes > smallBytes || files > smallFiles {
			return unix.EFBIG
		}
		return nil
	}) == nil
}

func (s *Source) watch(ctx context.Context, root *os.File) {
	s.known = &known{objects: map[inode]*object{}, hot: map[*object]time.Time{}, sums: newPageSums(s.Scratch)}
	s.locked, s.untracked = map[*object]bool{}, nil
	if s.Scratch == "" || !s.Lasting && isSmall(ctx, root) {
		return
	}
	st, err := fstat(root)
	if err == nil {
		s.known.device = inodeOf(st).Device
		s.known.watcher, err = writes.Watch(root)
	}
	s.untracked = err
}

// Reset has the next round compare all files.
func (s *Source) Reset() {
	if k := s.known; k != nil {
		k.sums.close()
		if k.watcher != nil {
			k.watcher.Close()
		}
	}
	s.known, s.unchecked, s.checked = nil, nil, 0
}

// Close gives up the source's files.
func (s *Source) Close() (err error) {
	s.Reset()
	for _, f := range s.leased {
		err = errors.Join(err, f.Close())
	}
	clear(s.leased)
	return err
}

// maxLeased bounds the files that a Source keeps open.
const maxLeased = 4096

// keepOpen keeps a program from taking a file's write lease again, which it couldn't give up while it is frozen.
func (s *Source) keepOpen(f *os.File) {
	st, err := fstat(f)
	if err != nil || s.leased[inodeOf(st)] != nil || len(s.leased) >= maxLeased {
		return
	}
	if kept, err := os.Open(descriptor(f)); err == nil {
		if s.leased == nil {
			s.leased = map[inode]*os.File{}
		}
		s.leased[inodeOf(st)] = kept
	}
}

// Contents sums up the regular files of a source.
type Contents struct {
	Files, Bytes int64
	// Oldest is when the oldest was created, in Unix nanoseconds; 0: not known.
	Oldest int64
	// Paths has the files, unless there are more than FewFiles.
	Paths []string
}

// FewFiles bounds Contents.Paths.
const FewFiles = 9

func (c *Contents) add(bytes, born int64, path func() string) {
	if c.Files == 0 || born < c.Oldest {
		c.Oldest = born
	}
	c.Files, c.Bytes = c.Files+1, c.Bytes+bytes
	if c.Files <= FewFiles {
		c.Paths = append(c.Paths, path())
	} else {
		c.Paths = nil
	}
}

// Contents returns what the last round has seen.
func (s *Source) Contents() (c Contents) {
	if s.known == nil {
		return c
	}
	for _, o := range s.known.objects {
		if o.kind == unix.S_IFREG && len(o.names) > 0 {
			c.add(o.bytes, o.born, func() string {
				path, _ := o.names[0].path()
				return filepath.Join(s.Dir, path)
			})
		}
	}
	return c
}

// Check has the next round compare about so many bytes with the copy. Each call goes on where the one before has ended.
// It returns true when it has reached the end of the files.
func (s *Source) Check(bytes int64) (done bool) {
	if !s.Follows() {
		return false
	}
	if len(s.unchecked) == 0 {
		s.unchecked = slices.Collect(maps.Values(s.known.objects))
	}
	const perFile = 32 << 10 // what looking at one costs
	for bytes > 0 && len(s.unchecked) > 0 {
		o := s.unchecked[len(s.unchecked)-1]
		length := min(blockCount(bytes)*blockSize, o.stamp.Size-s.checked)
		if o.kind == unix.S_IFREG && len(o.names) > 0 {
			o.pend().check.Add(s.checked, length)
			if _, hot := s.known.hot[o]; !hot {
				s.known.hot[o] = time.Time{} // for one round
			}
			bytes -= max(length, 0)
			s.checked += length
		}
		if s.checked >= o.stamp.Size || o.pending == nil || len(o.names) == 0 {
			s.unchecked, s.checked = s.unchecked[:len(s.unchecked)-1], 0
			bytes -= perFile
		}
	}
	return len(s.unchecked) == 0
}
