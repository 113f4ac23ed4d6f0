package host

import (
	"encoding/binary"
	"errors"
	"fmt"
	"io/fs"
	"sync"

	"github.com/cilium/ebpf"
	"github.com/cilium/ebpf/ringbuf"
	"github.com/vishvananda/netlink"
	"github.com/vishvananda/netns"
	"golang.org/x/sys/unix"

	"github.com/shoalnet/shoal/internal/feature/plaintcp"
	"github.com/shoalnet/shoal/internal/kernel/nft"
	"github.com/shoalnet/shoal/internal/kernel/nl"
	"github.com/shoalnet/shoal/internal/kernel/reserved"
)

// Indices of the hub's devices.
const (
	loopback = 1
	toHost   = 2 // its end of the link to the host
)

// Reasons for which a node does without a hub.
var (
	errNoModule = errors.New("the kernel lacks the module nft_fwd_netdev")
	errTaken    = errors.New("another agent in this network namespace uses it")
)

// hub is the namespace of the programs, with all that leads there.
type hub struct {
	host  string // the node's namespace
	cards []card
	v6    bool // the outer connections' IP version
	busy  chan<- plaintcp.Busy

	undo    []func() error // closes what open has made, last first
	ns      netns.NsHandle
	devices *netlink.Handle
	tails   tailOwners
	packets int // a packet socket, for keepalives and resets
	hostEnd int // index of reserved.DevPlainHost
	objects plainObjects
	asking  bool
	made    int // counts links, for their names

	mu       sync.Mutex
	closed   bool
	table    *table
	links    map[string]link // by network ID
	carriers [plaintcp.MaxConns]*carrier
	spares   map[uint64][]uint16 // as in bpf/reuse.h
	last     int                 // the number that was given last
	conns    int
}

// open creates the hub. The caller closes it, also after a failure.
func (h *hub) open(instance string) error {
	if err := nl.Do(h.host, func() error { return alone(instance) }); err != nil {
		return err
	}
	h.links, h.spares = map[string]link{}, map[uint64][]uint16{}
	if err := nl.DoNew(h.enter); err != nil {
		return err
	}
	if err := h.load(); err != nil {
		return fmt.Errorf("load the eBPF programs: %w", err)
	}
	if err := setUp(h.devices, &netlink.Device{LinkAttrs: netlink.LinkAttrs{Index: loopback}}, h.objects.ShoalPlainRelease); err != nil {
		return fmt.Errorf("set up the hub's loopback device: %w", err)
	}
	events, err := ringbuf.NewReader(h.objects.PlainEvents)
	if err != nil {
		return fmt.Errorf("read the programs' events: %w", err)
	}
	var reading sync.WaitGroup
	reading.Go(func() { h.listen(events) })
	h.undo = append(h.undo, func() error { defer reading.Wait(); return events.Close() })

	h.undo = append(h.undo, func() error { return nl.Do(h.host, func() error { return removeDevice(reserved.DevPlainHost) }) })
	inside := netlink.LinkAttrs{Name: "host", Index: toHost}
	if _, h.hostEnd, err = h.join(inside, h.objects.ShoalPlainIn, h.host, reserved.DevPlainHost, h.objects.ShoalPlainExit); err != nil {
		return err
	}
	h.table, err = openTable(h.host, rules(reserved.HostTable(instance, reserved.TablePlain), h.cards, h.v6, h.hostEnd))
	if errors.Is(err, fs.ErrNotExist) || errors.Is(err, unix.EOPNOTSUPP) {
		return errNoModule
	} else if err != nil {
		return err
	}
	h.undo = append(h.undo, h.table.close)
	return nil
}

// alone returns errTaken if another instance has a hub for the calling thread's namespace.
func alone(instance string) error {
	others, err := nft.OfOtherAgents(instance, reserved.TablePlain)
	if len(others) > 0 {
		return errTaken
	}
	return err
}

// rest removes the table's chains, unless an outer connection has come meanwhile.
func (h *hub) rest() error {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.conns > 0 || !h.table.unused() {
		return nil
	}
	return h.table.removeChains()
}

// enter opens the files that keep the calling thread's new namespace.
func (h *hub) enter() (err error) {
	if h.ns, err = netns.Get(); err != nil {
		return fmt.Errorf("open the hub's namespace: %w", err)
	}
	h.undo = append(h.undo, h.ns.Close)
	if h.devices, err = netlink.NewHandle(unix.NETLINK_ROUTE); err != nil {
		return fmt.Errorf("open the hub's netlink socket: %w", err)
	}
	h.undo = append(h.undo, func() error { h.devices.Close(); return nil })
	if h.packets, err = unix.Socket(unix.AF_PACKET, unix.SOCK_RAW|unix.SOCK_NONBLOCK|unix.SOCK_CLOEXEC, 0); err != nil {
		return fmt.Errorf("open the hub's packet socket: %w", err)
	}
	h.undo = append(h.undo, func() error { return unix.Close(h.packets) })
	if err := nl.SetSysctl("net.ipv6.conf.default.disable_ipv6", "1"); !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return nil
}

func (h *hub) load() error {
	object, err := loadPlain()
	if err != nil {
		return err
	}
	for name, value := range map[string]uint32{
		plainVarToHost: toHost, plainVarMarkReturned: reserved.MarkPlainReturned,
		plainVarMarkArrived: reserved.MarkPlainArrived, plainVarMarkAlive: reserved.MarkPlainAlive,
		plainVarMarkMerged: reserved.MarkPlainMerged, plainVarToMerge: uint32(reserved.IndexMerge),
	} {
		if err := object.Variables[name].Set(value); err != nil {
			return fmt.Errorf("constant %s: %w", name, err)
		}
	}
	if err := object.LoadAndAssign(&h.objects, nil); err != nil {
		return err
	}
	h.undo = append(h.undo, h.objects.Close)
	return nil
}

// send sends a frame by one of the hub's devices.
func (h *hub) send(device int, frame []byte) error {
	return unix.Sendto(h.packets, frame, 0, &unix.SockaddrLinklayer{Ifindex: device, Protocol: binary.NativeEndian.Uint16(frame[12:])})
}

// close lets the namespace go. The kernel then removes the links to the networks.
func (h *hub) close() (err error) {
	h.mu.Lock()
	h.closed = true
	h.mu.Unlock()
	for i := len(h.undo) - 1; i >= 0; i-- {
		err = errors.Join(err, h.undo[i]())
	}
	return err
}

func (h *hub) ask(on bool) error {
	var bytes uint64
	if on {
		bytes = plaintcp.BusyBytes
	}
	if err := h.objects.PlainBusy.Update(uint32(0), bytes, ebpf.UpdateAny); err != nil {
		return fmt.Errorf("set the limit of busy connections: %w", err)
	}
	h.asking = on
	return nil
}
