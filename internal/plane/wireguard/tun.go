package wireguard

import (
	"errors"
	"fmt"
	"os"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sys/unix"
	"golang.zx2c4.com/wireguard/tun"

	"github.com/shoalnet/shoal/internal/kernel/tundev"
)

const (
	tunPath = "/dev/net/tun"
	// releaseTime is how long a killed process may keep its device and its port.
	releaseTime = time.Second
)

// Installed returns why this machine can't make TUN devices, as far as their file tells.
func Installed() error {
	fd, err := openTUN()
	if err != nil {
		return err
	}
	return unix.Close(fd)
}

func openTUN() (int, error) {
	fd, err := unix.Open(tunPath, unix.O_RDWR|unix.O_CLOEXEC, 0)
	if err != nil {
		return -1, fmt.Errorf("%s can't be opened (%w): run 'modprobe tun', or pass that device to the node's container", tunPath, err)
	}
	return fd, nil
}

// Create makes a persistent TUN device in the calling thread's network namespace.
func Create(name string) error {
	fd, err := attach(name)
	if err != nil {
		return err
	}
	return errors.Join(os.NewSyscallError("TUNSETPERSIST", unix.IoctlSetInt(fd, unix.TUNSETPERSIST, 1)), unix.Close(fd))
}

// attach returns the file of a TUN device, with the header that offloads need.
func attach(name string) (int, error) {
	ifr, err := unix.NewIfreq(name)
	if err != nil {
		return -1, err
	}
	ifr.SetUint16(unix.IFF_TUN | unix.IFF_NO_PI | unix.IFF_VNET_HDR)
	fd, err := openTUN()
	if err != nil {
		return -1, err
	}
	if err := whileTaken(unix.EBUSY, func() error { return unix.IoctlIfreq(fd, unix.TUNSETIFF, ifr) }); err != nil {
		return -1, errors.Join(fmt.Errorf("open TUN device %s: %w", name, err), unix.Close(fd))
	}
	return fd, nil
}

// whileTaken repeats a call that fails with an error, for releaseTime.
func whileTaken(taken error, call func() error) error {
	for end := time.Now().Add(releaseTime); ; time.Sleep(2 * time.Millisecond) {
		if err := call(); !errors.Is(err, taken) || time.Now().After(end) {
			return err
		}
	}
}

// vxlanTUN is a TUN device that carries VXLAN. The agent tells its MTU, so an idle process watches nothing.
type vxlanTUN struct {
	tun.Device
	mtu atomic.Int64

	mu     sync.Mutex
	events chan tun.Event
	closed bool
}

func newTUN(fd, mtu int) (*vxlanTUN, error) {
	dev, _, err := tun.CreateUnmonitoredTUNFromFD(fd)
	if err != nil {
		return nil, fmt.Errorf("use the TUN device: %w", err)
	}
	t := &vxlanTUN{Device: tundev.New(dev), events: make(chan tun.Event, 1)}
	t.mtu.Store(int64(mtu))
	return t, nil
}

func (t *vxlanTUN) MTU() (int, error)        { return int(t.mtu.Load()), nil }
func (t *vxlanTUN) Events() <-chan tun.Event { return t.events }

func (t *vxlanTUN) setMTU(mtu int) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.mtu.Store(int64(mtu)); !t.closed && len(t.events) == 0 {
		t.events <- tun.EventMTUUpdate
	}
}

func (t *vxlanTUN) Close() error {
	t.mu.Lock()
	defer t.mu.Unlock()
	if !t.closed {
		t.closed = true
		close(t.events)
	}
	return t.Device.Close()
}
