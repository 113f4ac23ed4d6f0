package treesync

import (
	"cmp"
	"context"
	"crypto/subtle"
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
	source   Source
	receiver Receiver
}

// NewMirror returns a Mirror into the empty directory to, beside which it keeps further files. Call Close after its last
// round.
func NewMirror(from, to string) *Mirror {
	return &Mirror{Source{Dir: from, Scratch: to, temporary: true}, Receiver{Dir: to, temporary: true}}
}

// Round brings the copy up to date.
func (m *Mirror) Round(ctx context.Context, writers Writers) (sent Sent, err error) {
	listR, listW := io.Pipe()
	changesR, changesW := io.Pipe()
	follows, done := m.source.Follows(), make(chan struct{})
	var failed error
	go func() { // ends when its pipes are closed
		defer close(done)
		sent, failed = m.source.Send(ctx, listR, changesW, writers)
		_, _ = changesW.CloseWithError(failed), listR.CloseWithError(failed)
	}()
	if follows {
		_, err = m.receiver.Follow(ctx, changesR, false)
	} else {
		_, err = m.receiver.Round(ctx, changesR, listW)
	}
	if err == nil {
		_, err = io.Copy(io.Discard, changesR)
	}
	_, _ = changesR.Close(), listW.Close()
	<-done
	if err != nil {
		m.source.Reset()
	}
	return sent, cmp.Or(err, failed)
}

// Close gives up the source's files. The copy stays.
func (m *Mirror) Close() error { return m.source.Close() }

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
