package packets

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"net"
	"sync"
	"time"
)

// A Stream sends at most 16 MB a second.
const streamBlock, streamEvery = 64 << 10, 4 * time.Millisecond

// ErrChanged is the error of a Stream whose bytes have arrived changed.
var ErrChanged = errors.New("bytes have arrived changed")

// Stream sends numbered bytes from one end of a connection to the other, and checks them there.
type Stream struct {
	from, to net.Conn
	done     sync.WaitGroup

	mu       sync.Mutex
	stopping bool
	sent     int // blocks that are written, or being written
	got      int
	last     time.Time // when a block arrived
	longest  time.Duration
	err      error
}

// StartStream starts a Stream, which runs until Stop, or until an end fails or is closed.
func StartStream(from, to net.Conn) *Stream {
	s := &Stream{from: from, to: to, last: time.Now()}
	s.done.Go(s.write)
	s.done.Go(s.read)
	return s
}

// fill gives each eight bytes of a block their place in the stream.
func fill(block []byte, number int) {
	for i := 0; i < len(block); i += 8 {
		binary.LittleEndian.PutUint64(block[i:], uint64(number*streamBlock+i)*0x9e3779b97f4a7c15)
	}
}

func (s *Stream) write() {
	for block := make([]byte, streamBlock); ; time.Sleep(streamEvery) {
		s.mu.Lock()
		number, stops := s.sent, s.stopping || s.err != nil
		if !stops {
			s.sent++
		}
		s.mu.Unlock()
		if stops {
			return
		}
		fill(block, number)
		if _, err := s.from.Write(block); err != nil {
			s.fail(err)
		}
	}
}

func (s *Stream) read() {
	got, want := make([]byte, streamBlock), make([]byte, streamBlock)
	for number := 0; ; number++ {
		if _, err := io.ReadFull(s.to, got); err != nil {
			s.fail(err)
			return
		}
		if fill(want, number); !bytes.Equal(got, want) {
			s.fail(fmt.Errorf("after %d bytes: %w", number*streamBlock, ErrChanged))
			return
		}
		s.mu.Lock()
		s.got, s.longest, s.last = number+1, max(s.longest, time.Since(s.last)), time.Now()
		s.mu.Unlock()
	}
}

func (s *Stream) fail(err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.err == nil {
		s.err = err
	}
}

// Progress returns the bytes that have arrived, the longest pause since the last call, and the first failure.
func (s *Stream) Progress() (bytes int, pause time.Duration, err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	pause, s.longest = max(s.longest, time.Since(s.last)), 0
	return s.got * streamBlock, pause, s.err
}

// Stop stops sending, and returns the first failure. It is one if the rest doesn't arrive within a limit. The
// connection stays open.
func (s *Stream) Stop(limit time.Duration) (err error) {
	for start, lacks := time.Now(), 1; lacks > 0 && err == nil; time.Sleep(streamEvery) {
		s.mu.Lock()
		s.stopping, lacks, err = true, s.sent-s.got, s.err
		s.mu.Unlock()
		if err == nil && lacks > 0 && time.Since(start) > limit {
			err = fmt.Errorf("%d bytes haven't arrived after %s", lacks*streamBlock, limit)
		}
	}
	_, _ = s.from.SetWriteDeadline(time.Unix(1, 0)), s.to.SetReadDeadline(time.Unix(1, 0))
	s.done.Wait()
	s.mu.Lock()
	s.err = err // and not what the deadlines have caused
	s.mu.Unlock()
	return errors.Join(err, s.from.SetWriteDeadline(time.Time{}), s.to.SetReadDeadline(time.Time{}))
}
