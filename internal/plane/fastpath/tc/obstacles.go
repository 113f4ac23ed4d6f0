package tc

import (
	"cmp"
	"errors"
	"fmt"
	"net/netip"

	"github.com/cilium/ebpf"
	"github.com/cilium/ebpf/link"
	"github.com/vishvananda/netlink"
	vnl "github.com/vishvananda/netlink/nl"
	"golang.org/x/sys/unix"

	"github.com/shoalnet/shoal/internal/kernel/nft"
	"github.com/shoalnet/shoal/internal/kernel/nl"
)

// obstacles say why the host bypass would give another result than the host's IP stack, for each
// direction; "": it wouldn't.
type obstacles struct{ send, receive string }

func (o obstacles) or(p obstacles) obstacles {
	return obstacles{cmp.Or(o.send, p.send), cmp.Or(o.receive, p.receive)}
}

// sentences are for 'shoal info'.
func (o obstacles) sentences() (out []string) {
	if o.send != "" && o.send == o.receive {
		return []string{"the host bypass stands back, because " + o.send}
	}
	if o.send != "" {
		out = append(out, "the host bypass doesn't send, because "+o.send)
	}
	if o.receive != "" {
		out = append(out, "the host bypass doesn't receive, because "+o.receive)
	}
	return out
}

// StandsBack says which parts were not in use after the last Observe or Apply, and why. It never waits.
func (d *Dataplane) StandsBack() (out []string) {
	if o := d.obstacles.Load(); o != nil {
		out = o.sentences()
	}
	if why := d.unfolded.Load(); why != nil && *why != "" {
		out = append(out, "TCP in WireGuard keeps its VXLAN headers, because "+*why)
	}
	return out
}

// allowed returns what the programs may do on the underlay's device now, and why not more.
func (d *Dataplane) allowed(noOffload bool) (underlay, *obstacles) {
	u, o := d.host.underlay, d.host.obstacles
	if u.index != 0 {
		// The kernel sends no notices of programs, and those of tables don't name the hooks.
		err := nl.Do(d.cfg.Host, func() error {
			programs, err := d.hostRules.otherPrograms(u)
			o = o.or(programs)
			if err = errors.Join(err, d.hostRules.update(u)); err == nil {
				o = o.or(d.hostRules.obstacles)
			}
			return err
		})
		if err != nil {
			o = o.or(unreadable(err))
		}
		if noOffload {
			o.send = "device " + u.name + " spoils offloaded packets"
		}
		u.maySend, u.mayReceive = o.send == "", o.receive == ""
		o.send = cmp.Or(o.send, d.treatment()) // the programs see to this themselves
	}
	return u, &o
}

func unreadable(err error) obstacles {
	why := fmt.Sprintf("the host's filters can't be read (%v)", err)
	return obstacles{why, why}
}

// deviceObstacles are those that change only with a notice of links or qdiscs. Filters of lower
// devices are none: they run before the programs on the way in, and after them on the way out. So do
// the device's own egress filters.
func deviceObstacles(l netlink.Link) (o obstacles) {
	name := l.Attrs().Name
	if offloadsTunnels(l) {
		o.send = "device " + name + " can offload tunnels"
	}
	// netlink.FilterList omits filters that it can't decode.
	filters, err := nl.Dump(func() ([][]byte, error) {
		req := vnl.NewNetlinkRequest(unix.RTM_GETTFILTER, unix.NLM_F_DUMP)
		req.AddData(&vnl.TcMsg{Ifindex: int32(l.Attrs().Index), Parent: ingress})
		return req.Execute(unix.NETLINK_ROUTE, unix.RTM_NEWTFILTER)
	})
	if err != nil {
		return o.or(unreadable(err))
	} else if len(filters) > 0 {
		o.receive = "device " + name + " has ingress filters"
	}
	return o
}

// offloadsTunnels reports whether a card may split the packets of the bypass and sum them up. The
// kernel gives these the same offsets of outer and inner headers as the VXLAN device's (bpf_skb_net_grow),
// and splits them by those offsets in software. So no fault is known. But no card has been tried, and
// a wrong one would lose data silently. A veth leaves that work to a kernel, which checks the headers first.
func offloadsTunnels(l netlink.Link) bool {
	if l.Type() == "veth" {
		return false
	}
	offload, err := nl.TunnelOffload(l.Attrs().Name)
	return err != nil || offload.Available || offload.Active
}

// otherPrograms looks for others' programs at the device's ingress. Those behind shoal_receive would miss
// packets, and those before it may end the chain.
func (h *hostRules) otherPrograms(u underlay) (obstacles, error) {
	all, err := link.QueryPrograms(link.QueryOptions{Target: u.index, Attach: ebpf.AttachTCXIngress})
	if err != nil {
		return obstacles{}, fmt.Errorf("list eBPF programs: %w", err)
	}
	for _, a := range all.Programs {
		if a.ID == h.own {
			continue
		}
		p, err := ebpf.NewProgramFromID(a.ID)
		if err != nil {
			continue // it has just ended
		}
		info, err := p.Info()
		if err = errors.Join(err, p.Close()); err != nil {
			return obstacles{}, fmt.Errorf("eBPF program %d: %w", a.ID, err)
		}
		if info.Name != progReceive {
			return obstacles{receive: fmt.Sprintf("device %s has eBPF program %d at its ingress", u.name, a.ID)}, nil
		}
		h.own = a.ID
	}
	return obstacles{}, nil
}

// hostRules is what was last found in the host's rules.
type hostRules struct {
	of    underlay
	watch nft.RulesWatch
	obstacles
	own ebpf.ProgramID // of the last shoal_receive that was found at the device
}

// update reads the tables again if they may have changed. It must be called in the host's namespace.
func (h *hostRules) update(u underlay) error {
	if h.of != u {
		h.of, h.watch = u, nft.RulesWatch{}
	}
	rules, err := h.watch.Changed()
	if rules == nil {
		return err
	}
	sent, received := rules.TunnelMeters(netip.AddrPortFrom(u.addr, u.port), u.name, u.index)
	h.obstacles = obstacles{rules.DeviceFilter(nft.Egress, u.name), rules.DeviceFilter(nft.Ingress, u.name)}.or(obstacles{sent, received})
	return nil
}

// treatments are those of bpf/treated.h, in its order.
var treatments = []string{
	"the host's rules mark VXLAN packets",
	"the host's rules give VXLAN packets a priority",
	"the host gives packets to one node different headers or next hops",
}

// treatment says what shoal_learn has lately seen the host do, or returns "".
func (d *Dataplane) treatment() string {
	var now unix.Timespec
	treated := d.maps["treated"]
	if treated == nil || unix.ClockGettime(unix.CLOCK_MONOTONIC_COARSE, &now) != nil {
		return ""
	}
	for i, text := range treatments {
		var until int64
		if treated.Lookup(uint32(i), &until) == nil && now.Nano() < until {
			return text
		}
	}
	return ""
}
