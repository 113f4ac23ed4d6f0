package main

import (
	"errors"
	"fmt"
	"net/netip"
	"time"

	"golang.org/x/sys/unix"
)

// A figure is the median of so many samples of so many operations.
const (
	countSamples    = 41
	countOperations = 4
	// instruction is how long one takes by the clock of 'scripts/vm/run --steady'.
	instruction = 2 * time.Nanosecond
	// countPort is where the server of these operations listens.
	countPort = 85
)

// sockets keeps the first error of plain system calls, and what is to be closed. No goroutine of Go's poller
// takes part in them.
type sockets struct {
	err error
	all []int
	buf [latencyBytes]byte
}

func (s *sockets) try(what string, err error) {
	if s.err == nil && err != nil {
		s.err = fmt.Errorf("%s: %w", what, err)
	}
}

// open returns a socket that waits for at most some seconds.
func (s *sockets) open(kind int) int {
	fd, err := unix.Socket(unix.AF_INET, kind|unix.SOCK_CLOEXEC, 0)
	s.try("socket", err)
	s.all = append(s.all, fd)
	for _, option := range []int{unix.SO_RCVTIMEO, unix.SO_SNDTIMEO} {
		s.try("set a timeout", unix.SetsockoptTimeval(fd, unix.SOL_SOCKET, option, &unix.Timeval{Sec: 5}))
	}
	return fd
}

func (s *sockets) close() {
	for _, fd := range s.all {
		_ = unix.Close(fd)
	}
}

// serve returns the server's socket, bound in its namespace.
func (s *sockets) serve(at place, kind int) (fd int) {
	s.try("enter the server's namespace", at.do(func() error {
		fd = s.open(kind)
		s.try("reuse the port", unix.SetsockoptInt(fd, unix.SOL_SOCKET, unix.SO_REUSEADDR, 1))
		s.try("bind", unix.Bind(fd, &unix.SockaddrInet4{Port: countPort}))
		if kind == unix.SOCK_STREAM {
			s.try("listen", unix.Listen(fd, 16))
		}
		return nil
	}))
	return fd
}

func (s *sockets) connect(client, listener int, to unix.Sockaddr) (server int) {
	if s.try("connect", unix.Connect(client, to)); s.err != nil {
		return -1
	}
	server, _, err := unix.Accept4(listener, unix.SOCK_CLOEXEC)
	s.try("accept", err)
	return server
}

func (s *sockets) pass(from, to int) {
	_, err := unix.Write(from, s.buf[:])
	s.try("write", err)
	_, err = unix.Read(to, s.buf[:])
	s.try("read", err)
}

// newConnection opens a connection for one request, and closes it.
func (s *sockets) newConnection(at place, to unix.Sockaddr) func() {
	listener := s.serve(at, unix.SOCK_STREAM)
	return func() {
		client, err := unix.Socket(unix.AF_INET, unix.SOCK_STREAM|unix.SOCK_CLOEXEC, 0)
		s.try("socket", err)
		server := s.connect(client, listener, to)
		s.pass(client, server)
		s.pass(server, client)
		s.try("close", errors.Join(unix.Close(client), unix.Close(server)))
	}
}

func (s *sockets) keptRequest(at place, to unix.Sockaddr) func() {
	client := s.open(unix.SOCK_STREAM)
	server := s.connect(client, s.serve(at, unix.SOCK_STREAM), to)
	s.all = append(s.all, server)
	return func() {
		s.pass(client, server)
		s.pass(server, client)
	}
}

func (s *sockets) udpRequest(at place, to unix.Sockaddr) func() {
	client, server := s.open(unix.SOCK_DGRAM), s.serve(at, unix.SOCK_DGRAM)
	s.try("connect", unix.Connect(client, to))
	return func() {
		_, err := unix.Write(client, s.buf[:])
		s.try("write", err)
		_, from, err := unix.Recvfrom(server, s.buf[:], 0)
		if s.try("receive", err); err != nil {
			return
		}
		s.try("answer", unix.Sendto(server, s.buf[:], 0, from))
		_, err = unix.Read(client, s.buf[:])
		s.try("read", err)
	}
}

// counted returns a probe for the instructions of an operation, in thousands. One thread is both client and server.
// It has real-time priority, so no agent runs in between.
func counted(column string, prepare func(*sockets, place, unix.Sockaddr) func()) probe {
	return probe{[]string{column}, func(w way) (figures []float64, err error) {
		to, err := netip.ParseAddr(w.to)
		if err != nil {
			return nil, err
		}
		s, took := &sockets{}, make([]float64, countSamples)
		defer s.close()
		err = w.from.do(func() error {
			operation := prepare(s, w.at, &unix.SockaddrInet4{Addr: to.As4(), Port: w.port})
			s.try("real-time priority", unix.SchedSetAttr(0, &unix.SchedAttr{Policy: unix.SCHED_FIFO, Priority: 5}, 0))
			for i := 0; i < len(took) && s.err == nil; i++ {
				start := time.Now()
				for range countOperations {
					operation()
				}
				took[i] = float64(time.Since(start)/instruction) / countOperations / 1000
			}
			return errors.Join(s.err, unix.SchedSetAttr(0, &unix.SchedAttr{Policy: unix.SCHED_NORMAL}, 0))
		})
		return []float64{median(took)}, err
	}}
}
