package sim

import (
	"bytes"
	"net"
	"sync"

	"github.com/shoalnet/shoal/internal/plane/announce"
)

// Switch passes each frame to all other machines. The zero value has no links.
type Switch struct {
	links    sync.Map // its keys are *link
	machines sync.Map // its keys are the *lanDevices of those that are on
	servers  sync.Map // its keys are the netip.AddrPort that accept connections
}

type link struct {
	mac    net.HardwareAddr
	to     *Switch
	frames chan announce.Frame
	closed chan struct{}
	reader sync.WaitGroup
}

// Open implements announce.Kernel's method.
func (s *Switch) Open(d announce.Device, heard func(announce.Frame)) (announce.Link, error) {
	l := &link{mac: d.MAC, to: s, frames: make(chan announce.Frame, 64), closed: make(chan struct{})}
	s.links.Store(l, nil)
	l.reader.Go(func() {
		for {
			select {
			case f := <-l.frames:
				heard(f)
			case <-l.closed:
				return
			}
		}
	})
	return l, nil
}

func (l *link) Send(f announce.Frame) error {
	f.Peer, f.Payload = l.mac, bytes.Clone(f.Payload)
	for other := range l.to.links.Range {
		if other != l {
			select {
			case other.(*link).frames <- f:
			default:
			}
		}
	}
	return nil
}

func (l *link) Close() {
	l.to.links.Delete(l)
	close(l.closed)
	l.reader.Wait()
}
