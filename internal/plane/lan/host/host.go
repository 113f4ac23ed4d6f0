// Package host implements lan.Kernel with netlink and packet sockets.
package host

import (
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"net/netip"
	"slices"
	"sync"

	"github.com/vishvananda/netlink"
	"github.com/vishvananda/netns"
	"golang.org/x/sys/unix"

	"github.com/shoalnet/shoal/internal/kernel/nl"
	"github.com/shoalnet/shoal/internal/plane/announce"
	frames "github.com/shoalnet/shoal/internal/plane/announce/host"
	"github.com/shoalnet/shoal/internal/plane/lan"
)

// Kernel is the network of one agent. Create it with New.
type Kernel struct {
	instance string
	// held keeps the namespaces of tasks open, so that their devices can be removed after their names are.
	held map[string]*space

	mu      sync.Mutex
	changes nl.DeviceWatch
	host    *lan.Host // as last read; nil: not known
}

// space is a task's namespace.
type space struct {
	file   netns.NsHandle
	handle *netlink.Handle
	socket int // sends frames; 0: none yet
}

var _ lan.Kernel = (*Kernel)(nil)

// New returns the Kernel of the agent with an instance name.
func New(instance string) *Kernel { return &Kernel{instance: instance, held: map[string]*space{}} }

// Close closes the Kernel's files, and leaves the devices.
func (k *Kernel) Close() {
	for name := range k.held {
		k.letGo(name)
	}
	k.mu.Lock()
	defer k.mu.Unlock()
	k.changes.Close()
}

// Cleanup removes all devices.
func (k *Kernel) Cleanup() error {
	links, gone, err := k.Links(nil)
	for _, name := range gone {
		err = errors.Join(err, k.Release(name))
	}
	for at := range links {
		err = errors.Join(err, k.Delete(at))
	}
	return err
}

func (k *Kernel) letGo(name string) {
	s := k.held[name]
	s.handle.Close()
	if s.file.Close(); s.socket != 0 {
		_ = unix.Close(s.socket)
	}
	delete(k.held, name)
}

// hold opens a task's namespace. It reports false if that is absent, or another one than before.
func (k *Kernel) hold(name string) (bool, error) {
	file, err := nl.Open(name)
	if errors.Is(err, fs.ErrNotExist) {
		return false, nil
	} else if err != nil {
		return false, err
	}
	if s := k.held[name]; s != nil {
		defer file.Close()
		return s.file.Equal(file), nil
	}
	s := &space{file: file}
	if err := nl.Do(name, func() (err error) { s.handle, err = netlink.NewHandle(unix.NETLINK_ROUTE); return err }); err != nil {
		file.Close()
		return false, fmt.Errorf("open namespace %s: %w", name, err)
	}
	k.held[name] = s
	return true, nil
}

// handle returns the way to a namespace that Links has found.
func (k *Kernel) handle(name string) (*netlink.Handle, error) {
	if name == "" {
		return new(netlink.Handle), nil // which uses the caller's namespace
	}
	if s := k.held[name]; s != nil {
		return s.handle, nil
	}
	return nil, fmt.Errorf("namespace %s is missing", name)
}

// Links implements lan.Kernel.
func (k *Kernel) Links(namespaces []string) (links map[lan.Place]lan.Link, gone []string, err error) {
	links = map[lan.Place]lan.Link{}
	present := map[string]bool{}
	for _, name := range append([]string{""}, namespaces...) {
		if present[name] = true; name != "" {
			present[name], err = k.hold(name)
		}
		if err == nil && present[name] {
			err = k.read(name, links)
		}
		if err != nil && !errors.Is(err, fs.ErrNotExist) { // the task may just have ended
			return nil, nil, err
		}
		err = nil
	}
	return links, slices.DeleteFunc(slices.Sorted(maps.Keys(k.held)), func(name string) bool { return present[name] }), nil
}

// Release implements lan.Kernel.
func (k *Kernel) Release(name string) error {
	if k.held[name] == nil {
		return nil
	}
	err := k.remove(name, func(mark) bool { return true })
	if err == nil {
		k.letGo(name)
	}
	return err
}

// Delete implements lan.Kernel.
func (k *Kernel) Delete(at lan.Place) error {
	return k.remove(at.Netns, func(m mark) bool { return m.dev == at.Dev })
}

// remove deletes some of Shoal's devices in a namespace.
func (k *Kernel) remove(name string, chosen func(mark) bool) error {
	h, err := k.handle(name)
	if err != nil {
		return err
	}
	all, err := nl.Dump(h.LinkList)
	for _, l := range all {
		if m, ours := k.markOf(name, l); ours && chosen(m) {
			if wrong := h.LinkDel(l); wrong != nil && !nl.Absent(wrong) {
				err = fmt.Errorf("delete device %s: %w", l.Attrs().Name, wrong)
			}
		}
	}
	return err
}

// Listen implements lan.Kernel.
func (k *Kernel) Listen(dev string, heard func(announce.Frame)) (announce.Device, announce.Link, error) {
	l, err := netlink.LinkByName(dev)
	if err != nil {
		return announce.Device{}, nil, fmt.Errorf("device %s: %w", dev, err)
	}
	d := announce.Device{Index: l.Attrs().Index, Name: dev, MAC: l.Attrs().HardwareAddr}
	link, err := frames.New(k.instance).Open(d, heard)
	return d, link, err
}

// Announce implements lan.Kernel.
func (k *Kernel) Announce(at lan.Place, addrs []netip.Addr) error {
	h, err := k.handle(at.Netns)
	if err != nil {
		return err
	}
	l, err := k.find(h, at)
	if err != nil || l == nil || l.Attrs().RawFlags&unix.IFF_UP == 0 {
		return err
	}
	s := k.held[at.Netns]
	if s.socket == 0 {
		if err := nl.Do(at.Netns, func() error {
			fd, err := unix.Socket(unix.AF_PACKET, unix.SOCK_DGRAM|unix.SOCK_CLOEXEC|unix.SOCK_NONBLOCK, 0)
			s.socket = max(fd, 0)
			return err
		}); err != nil {
			return fmt.Errorf("open a packet socket: %w", err)
		}
	}
	for _, a := range addrs {
		for _, f := range (announce.Device{MAC: l.Attrs().HardwareAddr}).Announce(a) {
			to := &unix.SockaddrLinklayer{Protocol: nl.NetworkOrder(f.Type), Ifindex: l.Attrs().Index, Halen: uint8(len(f.Peer))}
			copy(to.Addr[:], f.Peer)
			if err := unix.Sendto(s.socket, f.Payload, 0, to); err != nil {
				return fmt.Errorf("announce %s: %w", a, err)
			}
		}
	}
	return nil
}
