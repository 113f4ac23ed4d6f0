package chaos

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"net/netip"
	"os"
	"sync"
	"sync/atomic"

	"golang.org/x/sys/unix"

	"github.com/shoalnet/shoal/internal/kernel/nl"
	"github.com/shoalnet/shoal/internal/kernel/reserved"
	"github.com/shoalnet/shoal/internal/lab"
	"github.com/shoalnet/shoal/spec"
)

// This file reads all packets on the underlay and in the sites of a mesh, and looks for plain ones.

const (
	// secret is in all requests and datagrams between tasks.
	secret = "only-for-the-eyes-of-tasks"
	// decoy is sent in plain on purpose, to show that a capture would find the secret.
	decoy = "for-the-eyes-of-the-capture"

	vxlanPort     = 4789
	captureBuffer = 32 << 20 // bytes
)

// capture reads the packets of all devices in one namespace.
type capture struct {
	netns           string
	file            *os.File
	packets, decoys atomic.Int64
	leak            atomic.Pointer[string] // describes the first plain packet
}

// startCaptures starts a capture on the underlay and one in each router, if the lab has the mesh.
func (w *world) startCaptures(ctx context.Context) (stop func(), err error) {
	var wg sync.WaitGroup
	stop = func() {
		for _, c := range w.captures {
			c.file.Close()
		}
		wg.Wait()
	}
	if !w.o.Mesh {
		return stop, nil
	}
	for _, n := range w.lab.NodeList {
		ns := w.outsideOf(n)
		c := w.captures[ns]
		if c == nil {
			if c, err = openCapture(ns); err != nil {
				break
			}
			w.captures[ns] = c
			wg.Go(c.run)
		}
		if err = c.findDecoy(ctx, n, w.lab.Gateway()); err != nil {
			break
		}
	}
	if err != nil {
		stop()
		return nil, fmt.Errorf("start a capture: %w", err)
	}
	return stop, nil
}

func openCapture(netns string) (*capture, error) {
	c := &capture{netns: netns}
	return c, nl.Do(netns, func() error {
		all := binary.NativeEndian.Uint16(binary.BigEndian.AppendUint16(nil, unix.ETH_P_ALL))
		fd, err := unix.Socket(unix.AF_PACKET, unix.SOCK_DGRAM|unix.SOCK_NONBLOCK|unix.SOCK_CLOEXEC, int(all))
		if err != nil {
			return err
		}
		// Each packet is read once, when it arrives.
		if err := errors.Join(unix.SetsockoptInt(fd, unix.SOL_PACKET, unix.PACKET_IGNORE_OUTGOING, 1),
			unix.SetsockoptInt(fd, unix.SOL_SOCKET, unix.SO_RCVBUFFORCE, captureBuffer)); err != nil {
			return errors.Join(err, unix.Close(fd))
		}
		c.file = os.NewFile(uintptr(fd), "capture")
		return nil
	})
}

// run reads until the file is closed.
func (c *capture) run() {
	for buf := make([]byte, 1<<17); ; {
		n, err := c.file.Read(buf)
		if err != nil {
			return
		}
		c.packets.Add(1)
		if bytes.Contains(buf[:n], []byte(decoy)) {
			c.decoys.Add(1)
		}
		if leak := plain(buf[:n]); leak != "" {
			c.leak.CompareAndSwap(nil, &leak)
		}
	}
}

// findDecoy sends the decoy from a node to the outside, until the capture has it.
func (c *capture) findDecoy(ctx context.Context, from lab.Node, outside netip.Addr) error {
	had := c.decoys.Load()
	return until(ctx, scaled(askTime), func() error {
		if c.decoys.Load() > had {
			return nil
		}
		conn, err := nl.Dial(ctx, from.Netns, "udp", netip.AddrPortFrom(outside, flowPort))
		if err != nil {
			return err
		}
		_, err = conn.Write([]byte(decoy))
		return errors.Join(fmt.Errorf("%s sees no packet of %s", c.netns, from.Name), err, conn.Close())
	})
}

// plain describes a packet that should have been inside of WireGuard. It returns "" for all others.
func plain(packet []byte) string {
	hasSecret := bytes.Contains(packet, []byte(secret))
	if len(packet) >= 40 && packet[0]>>4 == 6 && reserved.Folded.Contains(netip.AddrFrom16([16]byte(packet[8:]))) {
		return fmt.Sprintf("folded TCP: % x", packet[:40])
	}
	if len(packet) < 20 || packet[0]>>4 != 4 {
		if hasSecret {
			return "a task's bytes outside of IPv4"
		}
		return ""
	}
	from, to := netip.AddrFrom4([4]byte(packet[12:])), netip.AddrFrom4([4]byte(packet[16:]))
	body := packet[min(len(packet), 4*int(packet[0]&0xf)):]
	var what string
	switch {
	case hasSecret:
		what = "a task's bytes"
	case spec.InMesh(from) || spec.InMesh(to):
		what = "an address of the mesh"
	case packet[9] == unix.IPPROTO_UDP && len(body) > 8 && binary.BigEndian.Uint16(body[2:]) == vxlanPort && body[8] == 0x08:
		what = "VXLAN" // a NAT may choose this port, so the header's flags must fit too
	default:
		return ""
	}
	return fmt.Sprintf("%s, from %s to %s: % x", what, from, to, packet[:min(len(packet), 64)])
}

// checkCaptures wants no plain packet so far.
func (w *world) checkCaptures() {
	w.Packets = 0
	for _, ns := range sorted(w.captures) {
		c := w.captures[ns]
		w.Packets += int(c.packets.Load())
		if leak := c.leak.Swap(nil); leak != nil {
			w.problem("a plain packet in %s has %s", ns, *leak)
		}
	}
}
