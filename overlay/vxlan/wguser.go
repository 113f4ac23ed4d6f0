package vxlan

import (
	"errors"
	"fmt"
	"io/fs"
	"os"

	"github.com/vishvananda/netlink"
	"golang.zx2c4.com/wireguard/wgctrl/wgtypes"

	"github.com/shoalnet/shoal/internal/kernel/nl"
	"github.com/shoalnet/shoal/internal/plane/wireguard"
	"github.com/shoalnet/shoal/overlay"
	"github.com/shoalnet/shoal/spec"
)

// The kinds of WireGuard, for Config.WireGuard.
const (
	WireGuardKernel    = "kernel"
	WireGuardUserspace = "userspace" // a TUN device, and a process with wireguard-go
)

// tunQueue is how many packets a TUN device holds for its process. One TCP segment of a task becomes up to 47.
const tunQueue = 2000

// kindOf returns the kind of WireGuard that a device can be; "": none.
func kindOf(l netlink.Link) string {
	switch l.Type() {
	case "wireguard":
		return WireGuardKernel
	case "tuntap":
		return WireGuardUserspace
	}
	return ""
}

// allows reports whether the node may use a kind of WireGuard.
func (d *Dataplane) allows(kind string) bool {
	return (d.cfg.WireGuard == "" || d.cfg.WireGuard == kind) && (kind == WireGuardKernel || d.cfg.WireGuardDir != "")
}

// eitherKind returns nil if one of the allowed kinds of WireGuard passes its check, the kernel's first.
func (d *Dataplane) eitherKind(kernel, userspace func() error) (err error) {
	if d.allows(WireGuardKernel) {
		if err = kernel(); !errors.Is(err, errNoWireGuard) || !d.allows(WireGuardUserspace) {
			return err
		}
	}
	second := userspace()
	if err != nil && second != nil {
		return fmt.Errorf("the kernel has no WireGuard, and %w", second)
	}
	return second
}

// ProbeWireGuard is the function of that name for the kinds of WireGuard that the Config allows. It may be called from
// any goroutine.
func (d *Dataplane) ProbeWireGuard() error {
	return d.eitherKind(func() error {
		err := ProbeWireGuard()
		d.wg.lacking.Store(errors.Is(err, errNoWireGuard))
		return err
	}, wireguard.Installed)
}

// WireGuardInstalled is the function of that name for the kinds of WireGuard that the Config allows. It may be called
// from any goroutine.
func (d *Dataplane) WireGuardInstalled() error {
	return d.eitherKind(WireGuardInstalled, wireguard.Installed)
}

// WireGuardKind returns the kind of the newest device, or else the kind that the first will have. It may be called from
// any goroutine.
func (d *Dataplane) WireGuardKind() string {
	if kind, _ := d.wg.kind.Load().(string); kind != "" {
		return kind
	}
	if d.allows(WireGuardUserspace) && (!d.allows(WireGuardKernel) || d.wg.lacking.Load() || WireGuardInstalled() != nil) {
		return WireGuardUserspace
	}
	return WireGuardKernel
}

// process returns what controls the process of a TUN device.
func (d *Dataplane) process(dev string) *wireguard.Device {
	if d.wg.processes[dev] == nil {
		if d.wg.processes == nil {
			d.wg.processes = map[string]*wireguard.Device{}
		}
		d.wg.processes[dev] = wireguard.New(d.cfg.WireGuardDir, d.cfg.HostNetns, dev)
	}
	return d.wg.processes[dev]
}

// readProcess returns the state of a TUN device's process, and what is wrong with that. While no process answers, the
// state has only the key and the port that the next one gets, so that the other nodes keep this one as their peer.
func (d *Dataplane) readProcess(l netlink.Link, generation uint64, wantedPort int) (dev *wgtypes.Device, fault string) {
	var is *wireguard.State
	if d.cfg.WireGuardDir != "" {
		is = d.process(l.Attrs().Name).Read()
	}
	switch key, known := d.wg.keys[generation]; {
	case is == nil && known:
		return &wgtypes.Device{PrivateKey: key, PublicKey: key.PublicKey(), ListenPort: wantedPort}, "its process is gone"
	case is == nil:
		return &wgtypes.Device{}, "its process is gone"
	case is.Outdated:
		fault = "its process is of another version"
	case is.MTU != l.Attrs().MTU:
		fault = "its process has another MTU"
	}
	return &is.Device, fault
}

// makeTUN makes the device of WireGuard in userspace. Like the kernel's, it sends no packets of its own.
func (d *Dataplane) makeTUN(s *space, name string) error {
	err := d.do("", func() error {
		if err := wireguard.Create(name); err != nil {
			return err
		}
		if err := nl.SetSysctl("net.ipv6.conf."+name+".addr_gen_mode", "1"); !errors.Is(err, fs.ErrNotExist) {
			return err
		}
		return nil // no IPv6
	})
	if err != nil {
		return err
	}
	l, err := s.h.LinkByName(name)
	if err != nil {
		return err
	}
	return errors.Join(s.h.LinkSetMulticastOff(l), s.h.LinkSetTxQLen(l, tunQueue))
}

// endProcess ends the process of a device, if it has one.
func (d *Dataplane) endProcess(dev string) error {
	if d.cfg.WireGuardDir == "" {
		return nil
	}
	err := d.process(dev).End()
	delete(d.wg.processes, dev)
	return err
}

// endProcesses ends the processes of all devices, and removes their directory.
func (d *Dataplane) endProcesses() (err error) {
	for g := range uint64(spec.MaxEncryptionKeys) {
		err = errors.Join(err, d.endProcess(overlay.WireGuardDev(g)))
	}
	if err != nil || d.cfg.WireGuardDir == "" {
		return err
	}
	return os.RemoveAll(d.cfg.WireGuardDir)
}
