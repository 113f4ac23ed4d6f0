package host

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"os"
	"slices"

	vnl "github.com/vishvananda/netlink/nl"
	"golang.org/x/sync/errgroup"
	"golang.org/x/sys/unix"

	"github.com/shoalnet/shoal/internal/plane/esp"
)

// Groups of netlink's notices, as masks.
const (
	groupStates   = 4 // XFRMGRP_SA
	groupPolicies = 8 // XFRMGRP_POLICY
	groupDevices  = 1 // the kernel's uevents
)

// removals are the types of notices that tell of a loss.
var removals = []uint16{vnl.XFRM_MSG_DELSA, vnl.XFRM_MSG_FLUSHSA, vnl.XFRM_MSG_DELPOLICY, vnl.XFRM_MSG_FLUSHPOLICY}

// forked is in the uevent by which a virtual machine learns that its memory was restored or copied.
var forked = []byte("NEW_VMGENID=1")

// Watch implements esp.Kernel. It removes all states when the machine's memory was restored, because their sequence
// numbers have been used since.
func (k *Kernel) Watch(ctx context.Context, changed func()) error {
	var g errgroup.Group
	g.Go(func() error {
		return listen(ctx, unix.NETLINK_XFRM, groupStates|groupPolicies, func(notice []byte) error {
			if len(notice) < unix.SizeofNlMsghdr || slices.Contains(removals, binary.NativeEndian.Uint16(notice[4:])) {
				changed()
			}
			return nil
		})
	})
	g.Go(func() error {
		return listen(ctx, unix.NETLINK_KOBJECT_UEVENT, groupDevices, func(event []byte) error {
			if !bytes.Contains(event, forked) {
				return nil
			}
			var h esp.Have
			return errors.Join(readStates(&h), k.removeStates(h))
		})
	})
	return g.Wait()
}

// listen passes on the notices of a netlink protocol until ctx ends. An empty one stands for some that were lost.
func listen(ctx context.Context, protocol int, groups uint32, heard func([]byte) error) error {
	fd, err := unix.Socket(unix.AF_NETLINK, unix.SOCK_RAW|unix.SOCK_CLOEXEC|unix.SOCK_NONBLOCK, protocol)
	if err != nil {
		return fmt.Errorf("open a netlink socket: %w", err)
	}
	f := os.NewFile(uintptr(fd), "netlink") //nolint:gosec // a descriptor is positive
	defer f.Close()
	if err := unix.Bind(fd, &unix.SockaddrNetlink{Family: unix.AF_NETLINK, Groups: groups}); err != nil {
		return fmt.Errorf("subscribe to the kernel's notices: %w", err)
	}
	defer context.AfterFunc(ctx, func() { _ = f.Close() })()
	for buf := make([]byte, 4096); ; clear(buf) { // a state's notice has its key
		n, err := f.Read(buf)
		if ctx.Err() != nil {
			return nil
		}
		if err == nil || errors.Is(err, unix.ENOBUFS) {
			err = heard(buf[:n])
		}
		if err != nil {
			return err
		}
	}
}
