package treesync

import (
	"context"
	"crypto/subtle"
	"errors"
	"fmt"
	"io"
	"os"

	"golang.org/x/sys/unix"
)

// A copy goes on while the writers run, until a round writes fewer bytes than fewEnough or doesn't halve them.
const (
	maxRounds = 8
	fewEnough = 16 << 20
)

// CatchUp repeats a round, which returns the bytes that it has written, while that shortens the last one.
func CatchUp(round func() (int64, error)) error {
	var before int64
	for i := range maxRounds {
		written, err := round()
		if err != nil || written < fewEnough || i > 0 && written > before/2 {
			return err
		}
		before = written
	}
	return nil
}

// Mirror keeps a temporary copy of a directory on the same machine. The copy has no inode flags, and isn't flushed to
// the disk. A Mirror is not safe for concurrent use.
type Mirror struct {
	from     string
	receiver Receiver
	leased   map[inode]*os.File
	metLease bool // in a frozen round
}

// NewMirror returns a Mirror into the empty directory to. Call Close after its last round.
func NewMirror(from, to string) *Mirror {
	return &Mirror{from: from, receiver: Receiver{Dir: to, temporary: true}, leased: map[inode]*os.File{}}
}

// Round brings the copy up to date, and returns how many bytes it has written. With frozen, the caller has frozen the
// writers. The copy is then of one moment, or Round fails with ErrChanged or ErrLeased, and may be tried again.
func (m *Mirror) Round(ctx context.Context, frozen bool) (int64, error) {
	listR, listW := io.Pipe()
	changesR, changesW := io.Pipe()
	sent := make(chan struct{})
	go func() { // ends when its pipes are closed
		defer close(sent)
		s := &sender{ctx: ctx, last: frozen, mirror: m}
		err := s.send(m.from, listR, changesW)
		_, _ = changesW.CloseWithError(err), listR.CloseWithError(err)
	}()
	written, err := m.receiver.Round(ctx, changesR, listW)
	_, _ = changesR.Close(), listW.Close()
	<-sent
	return written, err
}

// maxLeased bounds the files that a Mirror keeps open.
const maxLeased = 4096

// keepOpen keeps a program from taking a file's write lease again, which it couldn't give up while it is frozen.
func (m *Mirror) keepOpen(f *os.File) {
	if st, err := fstat(f); err == nil && m.leased[inodeOf(st)] == nil && len(m.leased) < maxLeased {
		if kept, err := os.Open(descriptor(f)); err == nil {
			m.leased[inodeOf(st)] = kept
		}
	}
}

// Close gives up the source's files. The copy stays.
func (m *Mirror) Close() (err error) {
	for _, f := range m.leased {
		err = errors.Join(err, f.Close())
	}
	clear(m.leased)
	return err
}

// Fingerprint returns a value that changes with the name or the stamp of any file below a directory.
func Fingerprint(ctx context.Context, dir string) (sum [16]byte, err error) {
	root, err := os.Open(dir)
	if err != nil {
		return sum, err
	}
	defer root.Close()
	err = walk(ctx, root, func(_ *os.File, path []string, st *unix.Stat_t) error {
		one := hashOf(fmt.Appendf(nil, "%q %v", path, stampOf(st)))
		subtle.XORBytes(sum[:], sum[:], one[:]) // in any order
		return nil
	})
	return sum, err
}
