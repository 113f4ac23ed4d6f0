package tc

import (
	"errors"
	"fmt"
	"net"
	"net/netip"
	"slices"
	"strings"
	"time"

	"github.com/cilium/ebpf"
	"github.com/cilium/ebpf/link"
	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"

	"github.com/shoalnet/shoal/internal/kernel/nft"
	"github.com/shoalnet/shoal/internal/kernel/nl"
	"github.com/shoalnet/shoal/internal/kernel/reserved"
)

// underlay is the device where VXLAN leaves the node. The zero value stands for no bypass.
type underlay struct {
	index               int
	name                string
	addr                netip.Addr
	port                uint16
	maySend, mayReceive bool // set by allowed
}

// host is what was last read of the host's namespace.
type host struct {
	stamp     nl.Stamp
	due       time.Time
	addr      netip.AddrPort
	senders   []string // see SendBy
	underlay  underlay
	obstacles obstacles      // see deviceObstacles
	ends      map[int]device // of egress links, by index

	instance    string
	tunnels     []tunnel
	tunnelRules nft.RulesWatch // for their meters
}

// SendBy sets the function that names the devices that send to the other nodes. The host bypass
// needs exactly one: with several, the kernel chooses a device for each connection. By default the
// bypass uses the device that has the node's address. Call SendBy before the first Observe.
func (d *Dataplane) SendBy(devices func() []string) { d.senders = devices }

// readHost updates d.host if it may have changed.
func (d *Dataplane) readHost(addr netip.AddrPort, instance string) error {
	stamp, ok := d.cfg.Notices.At(d.cfg.Host, "")
	var senders []string
	if d.senders != nil {
		if senders = d.senders(); len(senders) == 0 {
			addr = netip.AddrPort{}
		}
	}
	if ok && d.host.addr == addr && d.host.instance == instance && slices.Equal(d.host.senders, senders) && time.Now().Before(d.host.due) && stamp.Since(d.host.stamp)&(nl.Links|nl.Addrs|nl.Qdiscs) == 0 {
		return nil
	}
	h := host{stamp: stamp, due: time.Now().Add(sweepPeriod), addr: addr, senders: senders, instance: instance, ends: map[int]device{}}
	err := nl.Do(d.cfg.Host, func() error {
		links, err := nl.Dump(netlink.LinkList)
		if err != nil {
			return fmt.Errorf("list devices: %w", err)
		}
		if h.underlay, h.obstacles, err = findUnderlay(addr, senders, links); err != nil {
			return err
		}
		h.tunnels, err = readTunnels(instance, links)
		if err != nil {
			return err
		}
		ends, err := readFilters(slices.DeleteFunc(links, func(l netlink.Link) bool { return !strings.HasPrefix(l.Attrs().Name, reserved.DevEgress) }))
		for _, e := range ends {
			h.ends[e.Attrs().Index] = e
		}
		return err
	})
	if err != nil {
		return fmt.Errorf("fast path: %w", err)
	}
	if slices.EqualFunc(h.tunnels, d.host.tunnels, tunnel.is) {
		h.tunnelRules = d.host.tunnelRules
		for i, was := range d.host.tunnels {
			h.tunnels[i].meter = was.meter
		}
	}
	d.host = h
	return nil
}

// findUnderlay finds the Ethernet device that sends. Without senders, that is the one with the address.
func findUnderlay(addr netip.AddrPort, senders []string, links []netlink.Link) (underlay, obstacles, error) {
	none := func(why string) (underlay, obstacles, error) { return underlay{}, obstacles{why, why}, nil }
	if !addr.IsValid() {
		return none("")
	} else if len(senders) > 1 {
		return none("the routes to other nodes use several devices")
	}
	addrs, err := nl.Dump(func() ([]netlink.Addr, error) { return netlink.AddrList(nil, unix.AF_INET) })
	if err != nil {
		return underlay{}, obstacles{}, fmt.Errorf("list addresses: %w", err)
	}
	i := slices.IndexFunc(addrs, func(a netlink.Addr) bool { return a.IP.Equal(net.IP(addr.Addr().AsSlice())) })
	for _, l := range links {
		a := l.Attrs()
		if i >= 0 && a.EncapType == "ether" && (slices.Contains(senders, a.Name) || senders == nil && a.Index == addrs[i].LinkIndex) {
			return underlay{index: a.Index, name: a.Name, addr: addr.Addr(), port: addr.Port()}, deviceObstacles(l), nil
		}
	}
	return none("VXLAN leaves by no Ethernet device")
}

// attached is the programs on the underlay's device. The device isn't Shoal's, so they are attached
// by links, which leave its filters alone and end with this process.
type attached struct {
	to    underlay
	links []link.Link
}

// is reports whether the programs are those for u, and still attached.
func (a *attached) is(u underlay) bool {
	return a.to == u && !slices.ContainsFunc(a.links, func(l link.Link) bool {
		info, err := l.Info()
		return err != nil || info.TCX() == nil || int(info.TCX().Ifindex) != u.index
	})
}

func (a *attached) close() (err error) {
	for _, l := range a.links {
		err = errors.Join(err, l.Close())
	}
	*a = attached{}
	return err
}

// attachUnderlay moves the programs to a device, or removes them.
func (d *Dataplane) attachUnderlay(u underlay) error {
	sent := d.attached.to.maySend
	if err := d.attached.close(); err != nil || u.index == 0 {
		return err
	}
	if sent && !u.maySend {
		if err := d.forgetPeers(anyVNI); err != nil {
			return err
		}
	}
	c, err := baseConstants()
	if err != nil {
		return err
	}
	c.port, c.maySend = u.port, u.maySend
	ps := d.programs(c)
	defer ps.close()
	// shoal_learn comes first, because the packets of the bypass pass the other programs, too.
	places := map[string]link.TCXOptions{progLearn: {Attach: ebpf.AttachTCXEgress, Anchor: link.Head()}}
	if u.mayReceive {
		places[progReceive] = link.TCXOptions{Attach: ebpf.AttachTCXIngress, Anchor: link.Tail()}
	}
	for name, at := range places {
		p, err := ps.get(name)
		if err != nil {
			return errors.Join(err, d.attached.close())
		}
		var l link.Link
		err = nl.Do(d.cfg.Host, func() (err error) {
			at.Interface, at.Program = u.index, p
			l, err = link.AttachTCX(at)
			return err
		})
		if err != nil {
			return errors.Join(fmt.Errorf("attach an eBPF program to the underlay's device: %w: start the agent with --fast-path network to do without", err), d.attached.close())
		}
		d.attached.links = append(d.attached.links, l)
	}
	d.attached.to = u
	return nil
}

// anyVNI stands for all networks.
const anyVNI = 0

// forgetPeers ends a network's bypass. Nothing may learn its peers again.
func (d *Dataplane) forgetPeers(vni uint32) error {
	peers := d.maps["peers"]
	if peers == nil {
		return nil
	}
	var (
		keys []fastPeerKey
		key  fastPeerKey
		peer fastPeer
	)
	all := peers.Iterate()
	for all.Next(&key, &peer) {
		if key.Vni == vni || vni == anyVNI {
			keys = append(keys, key)
		}
	}
	err := all.Err()
	for _, k := range keys {
		if derr := peers.Delete(k); !errors.Is(derr, ebpf.ErrKeyNotExist) {
			err = errors.Join(err, derr)
		}
	}
	if err != nil {
		return fmt.Errorf("end the host bypass: %w", err)
	}
	if len(keys) == 0 {
		return nil
	}
	return waitForPrograms() // each CPU keeps its copy of a peer for a jiffy
}
