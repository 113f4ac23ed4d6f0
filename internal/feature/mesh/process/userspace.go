package process

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"runtime"
	"runtime/debug"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sys/unix"
	"golang.zx2c4.com/wireguard/conn"
	"golang.zx2c4.com/wireguard/device"
	"golang.zx2c4.com/wireguard/tun"

	"github.com/shoalnet/shoal/internal/feature/mesh"
	"github.com/shoalnet/shoal/internal/feature/mesh/udp"
	"github.com/shoalnet/shoal/internal/kernel/reserved"
	"github.com/shoalnet/shoal/internal/kernel/shed"
	"github.com/shoalnet/shoal/internal/kernel/tundev"
)

const (
	// A device is calm if it passes at most calmPackets in the time calmEvery.
	calmEvery   = 2 * time.Second
	calmPackets = 4000
	// keepFor is how long a calm device keeps its buffers, so that bursts don't each pay for new ones.
	keepFor = 20 * time.Second
)

// userspace is wireguard-go on a TUN device. The device outlasts the process, so the node keeps its address.
type userspace struct {
	c       *carrier
	device  *device.Device
	nodes   map[mesh.Key]mesh.Node // that the device has
	batches sync.Pool
	linked  chan arrival
	packets atomic.Int64 // that WireGuard has sent or received, since run has looked
}

// arrival is a packet that has come by TCP.
type arrival struct {
	packet []byte
	from   endpoint
}

func openUserspace(c *carrier, mtu int) (*userspace, error) {
	t, err := tun.CreateTUN(reserved.DevMesh, mtu)
	if err != nil {
		return nil, fmt.Errorf("the kernel has neither WireGuard nor TUN devices: run 'modprobe wireguard' or 'modprobe tun': %w", err)
	}
	raw, err := t.File().SyscallConn()
	var failed error
	if err == nil {
		err = raw.Control(func(fd uintptr) { failed = unix.IoctlSetInt(int(fd), unix.TUNSETPERSIST, 1) })
	}
	if err = errors.Join(err, failed); err != nil {
		return nil, fmt.Errorf("keep device %s: %w", reserved.DevMesh, err)
	}
	u := &userspace{c: c, nodes: map[mesh.Key]mesh.Node{}, linked: make(chan arrival, 4*conn.IdealBatchSize)}
	u.batches.New = func() any { return c.newBatch() }
	steady := &steadyTUN{Device: tundev.New(t), events: make(chan tun.Event, 1)}
	go steady.passEvents()
	u.device = device.NewDevice(steady, &bind{u: u, closed: make(chan struct{})}, device.NewLogger(device.LogLevelSilent, ""))
	u.device.DisableSomeRoamingForBrokenMobileSemantics() // the engine chooses the ways
	if err := u.device.IpcSet(fmt.Sprintf("private_key=%x\n", c.self.Key[:])); err != nil {
		return nil, fmt.Errorf("set the key of device %s: %w", reserved.DevMesh, err)
	}
	c.tunnel = u // the engine calls it from the first packet on
	return u, u.device.Up()
}

// run returns WireGuard's spare buffers to the system when a stream has ended. Each packet in its queues takes 64 KiB,
// and its pools would keep these for minutes.
func (u *userspace) run(context.Context) error {
	ticker := time.NewTicker(calmEvery)
	defer ticker.Stop()
	var busy time.Time // zero: not since the last collection
	for {
		select {
		case <-u.device.Wait():
			return errDeviceGone
		case <-ticker.C:
		}
		if u.packets.Swap(0) > calmPackets {
			busy = time.Now()
		} else if !busy.IsZero() && time.Since(busy) >= keepFor {
			busy = time.Time{}
			runtime.GC() // a sync.Pool keeps its objects through one collection
			debug.FreeOSMemory()
		}
	}
}

func (u *userspace) setNodes(nodes []mesh.Node) error {
	var b strings.Builder
	now := make(map[mesh.Key]mesh.Node, len(nodes))
	for _, n := range nodes {
		now[n.Key] = n
	}
	for key := range u.nodes {
		if _, stays := now[key]; !stays {
			fmt.Fprintf(&b, "public_key=%x\nremove=true\n", key[:])
		}
	}
	for key, n := range now {
		if was, ok := u.nodes[key]; ok && slices.Equal(allowed(was), allowed(n)) {
			continue
		}
		fmt.Fprintf(&b, "public_key=%x\nendpoint=%d\nreplace_allowed_ips=true\n", key[:], n.Number)
		for _, a := range allowed(n) {
			fmt.Fprintf(&b, "allowed_ip=%s\n", a)
		}
	}
	if err := u.device.IpcSet(b.String()); err != nil {
		return fmt.Errorf("set the peers of device %s: %w", reserved.DevMesh, err)
	}
	u.nodes = now
	return nil
}

func (u *userspace) fromLink(_ *batch, packet []byte, number int) {
	select {
	case u.linked <- arrival{slices.Clone(packet), endpoint(number)}:
	case <-u.device.Wait():
	}
}

func (*userspace) changed()     {}
func (*userspace) port() uint16 { return 0 }

// steadyTUN is a TUN device that seems to be always up.
type steadyTUN struct {
	tun.Device
	events chan tun.Event
}

func (t *steadyTUN) Events() <-chan tun.Event { return t.events }

// passEvents passes on only changes of the MTU. WireGuard stays up while the device is down, until that is repaired.
func (t *steadyTUN) passEvents() {
	defer close(t.events)
	for e := range t.Device.Events() {
		if e&tun.EventMTUUpdate != 0 {
			t.events <- tun.EventMTUUpdate
		}
	}
}

// bind implements conn.Bind on the carrier's sockets. It is opened once.
type bind struct {
	u      *userspace
	opened bool
	closed chan struct{}
	exit   shed.Exit
}

func (b *bind) Open(uint16) ([]conn.ReceiveFunc, uint16, error) {
	b.opened = true
	receivers := []conn.ReceiveFunc{b.receiveLinks}
	for _, s := range b.u.c.sockets {
		if s != nil {
			receivers = append(receivers, b.receiver(s))
		}
	}
	return receivers, b.u.c.self.Port, nil
}

func (b *bind) Close() (err error) {
	if !b.opened { // the device closes a bind before it opens it
		return nil
	}
	b.opened = false
	close(b.closed)
	for _, s := range b.u.c.sockets {
		if s != nil {
			err = errors.Join(err, s.Close())
		}
	}
	return err
}

func (b *bind) receiver(s *udp.Socket) conn.ReceiveFunc {
	engine, out := b.u.c.engine, b.u.c.newBatch()
	return func(bufs [][]byte, sizes []int, from []conn.Endpoint) (n int, _ error) {
		defer func() {
			out.flush()
			shed.Stamp(bufs[:n], time.Now())
			b.u.packets.Add(int64(n))
		}()
		for n < len(bufs) {
			packet, flow, err := s.Next(n == 0 && out.count == 0)
			if err != nil || packet == nil {
				return n, err
			}
			if inner, number := engine.Receive(out, packet, mesh.Place{Addr: flow.Remote, Local: flow.Local}); inner != nil {
				sizes[n], from[n] = copy(bufs[n], inner), endpoint(number)
				if n++; !s.Buffered() && len(packet) < mesh.MinMTU/2 {
					break
				}
			}
		}
		return n, nil
	}
}

func (b *bind) receiveLinks(bufs [][]byte, sizes []int, from []conn.Endpoint) (n int, _ error) {
	for ; n == 0 || n < len(bufs) && len(b.u.linked) > 0; n++ {
		select {
		case a := <-b.u.linked:
			sizes[n], from[n] = copy(bufs[n], a.packet), a.from
		case <-b.closed:
			return 0, net.ErrClosed
		}
	}
	shed.Stamp(bufs[:n], time.Now())
	b.u.packets.Add(int64(n))
	return n, nil
}

func (b *bind) Send(packets [][]byte, to conn.Endpoint) error {
	number, _ := to.(endpoint)
	b.u.packets.Add(int64(len(packets)))
	out := b.u.batches.Get().(*batch)
	b.u.c.engine.Send(out, int(number), b.exit.Thin(packets, time.Now())...)
	out.flush()
	b.u.batches.Put(out)
	return nil
}

func (*bind) ParseEndpoint(s string) (conn.Endpoint, error) {
	number, err := strconv.ParseUint(s, 10, 16)
	return endpoint(number), err
}

func (*bind) SetMark(uint32) error { return nil }

// BatchSize is what one system call returns at most. Each receiver holds so many buffers of 64 KiB.
func (*bind) BatchSize() int { return udp.MaxSegments }

// endpoint implements conn.Endpoint. It is a node's number; 0: unknown.
type endpoint uint16

func (endpoint) ClearSrc()             {}
func (endpoint) SrcToString() string   { return "" }
func (endpoint) SrcIP() netip.Addr     { return netip.Addr{} }
func (e endpoint) DstToString() string { return strconv.Itoa(int(e)) }
func (e endpoint) DstToBytes() []byte  { return binary.BigEndian.AppendUint16(nil, uint16(e)) }
func (e endpoint) DstIP() netip.Addr   { return loopAddr(int(e)) }
