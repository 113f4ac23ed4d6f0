package vxlan

import (
	"context"
	"errors"
	"fmt"
	"os"
	"sync"
	"time"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"

	"github.com/shoalnet/shoal/internal/kernel/nl"
	"github.com/shoalnet/shoal/internal/kernel/reserved"
	"github.com/shoalnet/shoal/spec"
)

// Taps tell when networks exchange packets with other nodes. A tap is a packet socket at a network's VXLAN device. It
// costs nothing while no packet passes, and is closed at the first. The host bypass leaves that device a packet to
// each node in each tenth of a second, so it hides no traffic.
//
// The zero value is ready. Await works while Run runs.
type Taps struct {
	mu      sync.Mutex
	running bool
	open    map[*os.File]socketSpace
}

// Run ends the taps of namespaces that are removed, until ctx ends. A socket would keep its namespace, and so the VNI.
func (t *Taps) Run(ctx context.Context) error {
	if err := os.MkdirAll(spec.NetnsDir, 0o755); err != nil { //nolint:gosec // the mode that 'ip netns' gives it
		return err
	}
	fd, err := unix.InotifyInit1(unix.IN_CLOEXEC | unix.IN_NONBLOCK)
	if err != nil {
		return os.NewSyscallError("inotify_init1", err)
	}
	events := os.NewFile(uintptr(fd), "inotify")
	defer events.Close()
	if _, err := unix.InotifyAddWatch(fd, spec.NetnsDir, unix.IN_DELETE|unix.IN_MOVED_FROM); err != nil {
		return os.NewSyscallError("inotify_add_watch", err)
	}
	defer context.AfterFunc(ctx, func() { interrupt(events) })()
	defer t.sweep(false)
	for buf := make([]byte, 4096); ; {
		t.sweep(true)
		// A namespace that is only unmounted causes no event.
		_ = events.SetReadDeadline(time.Now().Add(sweepPeriod))
		if ctx.Err() != nil {
			return nil
		}
		if _, err := events.Read(buf); err != nil && !errors.Is(err, os.ErrDeadlineExceeded) {
			return err
		}
	}
}

func interrupt(f *os.File) { _ = f.SetReadDeadline(time.Unix(1, 0)) }

// sweep interrupts the taps whose namespace has lost its name, or all if Run ends.
func (t *Taps) sweep(running bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.running = running
	for f, ns := range t.open {
		if !running || !ns.named() {
			interrupt(f)
		}
	}
}

// Await calls seen when a packet has passed the VXLAN device of a network's namespace, and then closes the tap, which
// takes some milliseconds. It fails if it can't tell.
func (t *Taps) Await(ctx context.Context, netns string, seen func()) error {
	f, ns, err := openTap(netns)
	if err != nil {
		return fmt.Errorf("watch the traffic of namespace %s: %w", netns, err)
	}
	defer f.Close()
	t.mu.Lock()
	if !t.running || !ns.named() {
		t.mu.Unlock()
		return ErrGone
	}
	if t.open == nil {
		t.open = map[*os.File]socketSpace{}
	}
	t.open[f] = ns
	t.mu.Unlock()
	defer func() {
		t.mu.Lock()
		defer t.mu.Unlock()
		delete(t.open, f)
	}()
	defer context.AfterFunc(ctx, func() { interrupt(f) })()
	if _, err = f.Read(make([]byte, 1)); err == nil {
		seen()
	}
	return err
}

func openTap(netns string) (f *os.File, ns socketSpace, err error) {
	err = nl.Do(netns, func() error {
		var err error
		if ns, err = entered(netns); err != nil {
			return err
		}
		link, err := netlink.LinkByName(reserved.DevVXLAN)
		if err != nil {
			return err
		}
		// Without a protocol the socket gets nothing before it is bound to the device.
		fd, err := unix.Socket(unix.AF_PACKET, unix.SOCK_RAW|unix.SOCK_NONBLOCK|unix.SOCK_CLOEXEC, 0)
		if err != nil {
			return os.NewSyscallError("socket", err)
		}
		if err := bindTap(fd, link.Attrs().Index); err != nil {
			return errors.Join(err, unix.Close(fd))
		}
		f = os.NewFile(uintptr(fd), "tap")
		return nil
	})
	return f, ns, err
}

func bindTap(fd, device int) error {
	if err := unix.SetsockoptInt(fd, unix.SOL_SOCKET, unix.SO_RCVBUF, 0); err != nil { // the least
		return os.NewSyscallError("setsockopt", err)
	}
	return os.NewSyscallError("bind", unix.Bind(fd, &unix.SockaddrLinklayer{Protocol: nl.NetworkOrder(unix.ETH_P_ALL), Ifindex: device}))
}
