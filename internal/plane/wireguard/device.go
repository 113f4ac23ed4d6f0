// Package wireguard runs WireGuard in userspace, for kernels that lack it.
//
// Each TUN device has a process with wireguard-go, which outlives the agent. The device is persistent, so it keeps its
// addresses and routes while it has no process, and the kernel drops what is sent to it. The process ends when its
// device is deleted. It gives up root once it has its UDP sockets.
package wireguard

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"time"

	"golang.org/x/sys/unix"
	"golang.zx2c4.com/wireguard/wgctrl/wgtypes"

	"github.com/shoalnet/shoal/internal/kernel/fdmsg"
	"github.com/shoalnet/shoal/internal/kernel/nl"
	"github.com/shoalnet/shoal/internal/kernel/sidecar"
)

const (
	command = "wireguard"
	// answerTime is how long a process may take for a request before it counts as dead.
	answerTime = 5 * time.Second
	// startTime is how long a new process may take to answer, and how long it waits for its device.
	startTime = 30 * time.Second
)

// request is what an agent asks of a process. The reply to an empty one has the state. Other versions read these
// messages, so fields are only added.
type request struct {
	// Start comes once, with the TUN device's file and the first Set.
	Start bool   `json:"start,omitempty"`
	Netns string `json:"netns,omitempty"` // of the UDP sockets; "": the process's own
	Set   string `json:"set,omitempty"`   // in WireGuard's configuration protocol
	MTU   int    `json:"mtu,omitempty"`
	// Greet lists peers that get a handshake at once. They would otherwise use a lost session for 15 s.
	Greet []wgtypes.Key `json:"greet,omitempty"`
}

type reply struct {
	Err       string `json:"err,omitempty"`
	PortInUse bool   `json:"port_in_use,omitempty"`
	Binary    string `json:"binary,omitempty"`
	State     string `json:"state,omitempty"` // in WireGuard's configuration protocol; empty before Start
	MTU       int    `json:"mtu,omitempty"`
}

// State is what a process has.
type State struct {
	wgtypes.Device
	MTU      int  // up to which packets are padded
	Outdated bool // it runs another binary than this process
}

// Device controls the process of one TUN device. Its methods may be called from one goroutine at a time.
type Device struct {
	name, netns string
	kind        sidecar.Kind
	socket      string // of the process that answered last; "": none
	last        *State // for the next process
}

// New returns the Device with a name in a network namespace; "" is this process's own. runDir is for sockets.
func New(runDir, netns, name string) *Device {
	if abs, err := filepath.Abs(runDir); err == nil { // a process has another working directory
		runDir = abs
	}
	return &Device{name: name, netns: netns, kind: sidecar.Kind{Command: command, RunDir: filepath.Join(runDir, name)}}
}

// Read returns the state of the device's process, or nil if none answers.
func (d *Device) Read() *State {
	for _, socket := range d.kind.Sockets() {
		r, err := call(socket, request{}, answerTime)
		if err != nil || r.State == "" {
			continue
		}
		if dev, err := parseDevice(r.State); err == nil {
			d.socket, d.last = socket, &State{Device: dev, MTU: r.MTU, Outdated: r.Binary != sidecar.Binary()}
			return d.last
		}
	}
	d.socket = ""
	return nil
}

// Run gives the device a process of this binary with a key, a UDP port and an MTU. It keeps a process that fits. A new
// one gets the peers of the last. If the port is taken, the error is unix.EADDRINUSE.
func (d *Device) Run(key wgtypes.Key, port, mtu int) error {
	if d.socket != "" {
		if is := d.Read(); is != nil && !is.Outdated && is.PrivateKey == key && is.ListenPort == port {
			_, err := call(d.socket, request{MTU: mtu}, answerTime)
			return err
		}
	}
	if _, err := os.Stat(d.kind.RunDir); err != nil {
		d.last = nil // the node has left a cluster since
	}
	socket, err := d.kind.Start("/")
	if err != nil {
		return fmt.Errorf("start WireGuard's process: %w", err)
	}
	if err := d.handOver(socket, key, port, mtu); err != nil {
		if output := d.kind.Output(socket); output != "" {
			err = fmt.Errorf("%w: %s", err, output)
		}
		return errors.Join(fmt.Errorf("start WireGuard's process: %w", err), d.kind.End(socket))
	}
	d.socket = socket
	return nil
}

// handOver ends the device's other processes once a new one answers, and gives it the device.
func (d *Device) handOver(socket string, key wgtypes.Key, port, mtu int) error {
	if _, err := call(socket, request{}, startTime); err != nil {
		return err
	}
	cfg, req := wgtypes.Config{PrivateKey: &key, ListenPort: &port}, request{Start: true, Netns: d.netns, MTU: mtu}
	if d.last != nil && d.last.PrivateKey == key {
		for _, p := range d.last.Peers {
			cfg.Peers = append(cfg.Peers, wgtypes.PeerConfig{PublicKey: p.PublicKey, Endpoint: p.Endpoint,
				PersistentKeepaliveInterval: &p.PersistentKeepaliveInterval, AllowedIPs: p.AllowedIPs})
			if !p.LastHandshakeTime.IsZero() {
				req.Greet = append(req.Greet, p.PublicKey)
			}
		}
	}
	req.Set = formatConfig(cfg)
	if err := d.kind.EndOthers(socket); err != nil {
		return err
	}
	var fd int
	err := nl.Do(d.netns, func() (err error) {
		fd, err = attach(d.name)
		return err
	})
	if err != nil {
		return err
	}
	_, err = call(socket, req, startTime, fd)
	_ = unix.Close(fd)
	for _, old := range slices.DeleteFunc(d.kind.Sockets(), func(s string) bool { return s == socket }) {
		err = errors.Join(err, d.kind.End(old))
	}
	return err
}

// SetPeer adds, changes or removes a peer.
func (d *Device) SetPeer(p wgtypes.PeerConfig) error {
	if d.socket == "" {
		return errors.New("WireGuard's process isn't running")
	}
	_, err := call(d.socket, request{Set: formatConfig(wgtypes.Config{Peers: []wgtypes.PeerConfig{p}})}, answerTime)
	return err
}

// End kills the device's processes, and removes their files. The device stays.
func (d *Device) End() error {
	d.socket, d.last = "", nil
	return d.kind.Cleanup()
}

// PIDs returns the processes whose sockets are below a directory.
func PIDs(dir string) ([]int, error) { return sidecar.Kind{Command: command, RunDir: dir}.PIDs() }

func call(socket string, req request, limit time.Duration, fds ...int) (r reply, _ error) {
	c, err := fdmsg.Dial(socket)
	if err != nil {
		return r, err
	}
	defer c.Close()
	if err := errors.Join(c.SetDeadline(time.Now().Add(limit)), fdmsg.SendLarge(c, req, fds...)); err != nil {
		return r, err
	}
	got, err := fdmsg.ReceiveLarge(c, &r)
	switch fdmsg.CloseFDs(got); {
	case err != nil:
		return r, err
	case r.PortInUse:
		return r, os.NewSyscallError("bind", unix.EADDRINUSE)
	case r.Err != "":
		return r, errors.New(r.Err)
	}
	return r, nil
}
