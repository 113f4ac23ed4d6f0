// Package delayline delays the frames between two tap devices. The lab uses it because not every kernel
// has netem, and because netem's jitter reorders packets.
package delayline

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"net"
	"os"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sys/unix"
)

// The tap devices that Serve creates.
const (
	Near = "line0"
	Far  = "line1"
)

// Setting is the delay of each direction. It varies by up to Jitter either way.
type Setting struct{ Delay, Jitter time.Duration }

const (
	// queued is how many frames a direction holds: 1 Gbit/s for 100 ms. Further ones are dropped.
	queued  = 8192
	timeout = 30 * time.Second
)

// Serve creates the devices in the current namespace and passes frames between them until ctx ends. Once
// they exist, it accepts calls of Set at the socket.
func Serve(ctx context.Context, socket string) error {
	near, err := openTap(Near)
	if err != nil {
		return err
	}
	defer near.Close()
	far, err := openTap(Far)
	if err != nil {
		return err
	}
	defer far.Close()
	listener, err := net.Listen("unix", socket)
	if err != nil {
		return err
	}
	var setting atomic.Pointer[Setting]
	setting.Store(&Setting{})
	ctx, stop := context.WithCancelCause(ctx)
	var wg sync.WaitGroup
	for _, ends := range [][2]*os.File{{near, far}, {far, near}} {
		queue := make(chan frame, queued)
		wg.Go(func() { stop(receive(ends[0], queue, &setting)) })
		wg.Go(func() { deliver(ctx, ends[1], queue) })
	}
	wg.Go(func() { stop(accept(listener, &setting)) })
	<-ctx.Done()
	_, _, _ = listener.Close(), near.Close(), far.Close()
	wg.Wait()
	if err := context.Cause(ctx); !errors.Is(err, context.Canceled) {
		return err
	}
	return nil
}

// Set changes the setting of a running line.
func Set(socket string, s Setting) error {
	c, err := net.DialTimeout("unix", socket, timeout)
	if err != nil {
		return err
	}
	defer c.Close()
	_ = c.SetDeadline(time.Now().Add(timeout))
	if err := json.NewEncoder(c).Encode(s); err != nil {
		return err
	}
	_, err = io.ReadFull(c, make([]byte, 1))
	return err
}

func accept(l net.Listener, setting *atomic.Pointer[Setting]) error {
	for {
		c, err := l.Accept()
		if err != nil {
			return err
		}
		_ = c.SetDeadline(time.Now().Add(timeout))
		var s Setting
		if json.NewDecoder(io.LimitReader(c, 1024)).Decode(&s) == nil && s.Jitter >= 0 && s.Jitter <= s.Delay && s.Delay <= time.Hour {
			setting.Store(&s)
			_, _ = c.Write([]byte{'\n'})
		}
		_ = c.Close()
	}
}

type frame struct {
	data []byte
	due  time.Time
}

func receive(from *os.File, queue chan<- frame, setting *atomic.Pointer[Setting]) error {
	buf := make([]byte, 1<<17)
	for {
		n, err := from.Read(buf)
		if err != nil {
			return err
		}
		s := setting.Load()
		select {
		case queue <- frame{slices.Clone(buf[:n]), time.Now().Add(s.Delay - s.Jitter + rand.N(2*s.Jitter+1))}:
		default:
		}
	}
}

func deliver(ctx context.Context, to *os.File, queue <-chan frame) {
	for {
		select {
		case <-ctx.Done():
			return
		case f := <-queue:
			select {
			case <-ctx.Done():
				return
			case <-time.After(time.Until(f.due)):
			}
			_, _ = to.Write(f.data) // a device that is down loses its frames
		}
	}
}

func openTap(name string) (*os.File, error) {
	fd, err := unix.Open("/dev/net/tun", unix.O_RDWR|unix.O_CLOEXEC|unix.O_NONBLOCK, 0)
	if err != nil {
		return nil, fmt.Errorf("a delay needs tap devices: open /dev/net/tun: %w: load the module tun", err)
	}
	req, err := unix.NewIfreq(name)
	if err == nil {
		req.SetUint16(unix.IFF_TAP | unix.IFF_NO_PI)
		err = unix.IoctlIfreq(fd, unix.TUNSETIFF, req)
	}
	if err != nil {
		_ = unix.Close(fd)
		return nil, fmt.Errorf("create tap device %s: %w", name, err)
	}
	return os.NewFile(uintptr(fd), name), nil
}
