package main

import (
	"errors"
	"fmt"
	"io"
	"net"
	"path/filepath"
	"slices"
	"time"

	"github.com/shoalnet/shoal/internal/kernel/nl"
	"github.com/shoalnet/shoal/spec"
)

const (
	latencyPort     = 85
	latencyRequests = 2000
	latencyBytes    = 64
)

// latency returns the median, in microseconds, of small requests on one connection.
func (w way) latency() (figures []float64, err error) {
	var l net.Listener
	if err := w.at.do(func() (err error) { l, err = net.Listen("tcp", fmt.Sprintf(":%d", latencyPort)); return err }); err != nil {
		return nil, err
	}
	defer l.Close()
	var client net.Conn
	if err := w.from.do(func() (err error) {
		client, err = net.DialTimeout("tcp", fmt.Sprintf("%s:%d", w.to, latencyPort), 10*time.Second)
		return err
	}); err != nil {
		return nil, err
	}
	defer client.Close()
	deadline := time.Now().Add(time.Minute)
	if err := l.(*net.TCPListener).SetDeadline(deadline); err != nil {
		return nil, err
	}
	server, err := l.Accept()
	if err != nil {
		return nil, err
	}
	defer server.Close()
	if err := errors.Join(client.SetDeadline(deadline), server.SetDeadline(deadline)); err != nil {
		return nil, err
	}
	// One goroutine is both sides, so that the time to wake another core doesn't hide that of the packets.
	took, message := make([]float64, latencyRequests), make([]byte, latencyBytes)
	for i := range took {
		start := time.Now()
		for _, ends := range [][2]net.Conn{{client, server}, {server, client}} {
			if _, err := ends[0].Write(message); err != nil {
				return nil, err
			}
			if _, err := io.ReadFull(ends[1], message); err != nil {
				return nil, err
			}
		}
		took[i] = time.Since(start).Seconds() * 1e6
	}
	slices.Sort(took)
	return []float64{took[len(took)/2]}, nil
}

// do calls fn in the namespace.
func (p place) do(fn func() error) error {
	name, err := filepath.Rel(spec.NetnsDir, p.path())
	if err != nil {
		return err
	}
	return nl.Do(name, fn)
}
