package walk

import (
	"context"
	"net/netip"
	"slices"
	"strings"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"

	"github.com/shoalnet/shoal/internal/feature/trace"
	"github.com/shoalnet/shoal/internal/kernel/nl"
	"github.com/shoalnet/shoal/internal/kernel/reserved"
	lanhost "github.com/shoalnet/shoal/internal/plane/lan/host"
)

// onLAN reports whether a device is one of macvlan or ipvlan that Shoal has made.
func onLAN(l netlink.Link) bool { return strings.HasPrefix(l.Attrs().Alias, reserved.AliasLAN) }

// fromLAN returns the device by which a packet from the LAN enters a task, or nil.
func (w *walk) fromLAN(ctx context.Context, task string) (next *hop, _ error) {
	const hint = "see 'shoal doctor' on this node"
	i := slices.IndexFunc(w.node.Places, func(p trace.Place) bool { return p.Task == task })
	if i < 0 {
		w.drop("the task has no network namespace on this node", "see 'shoal ps -a'")
		return nil, nil
	}
	w.at = w.node.Places[i]
	w.crossLAN(ctx, w.p.Dst().Addr(), w.p.Src().Addr())
	if w.out.End != "" {
		return nil, nil
	}
	err := w.do(func() error {
		addrs, err := nl.Dump(func() ([]netlink.Addr, error) { return netlink.AddrList(nil, unix.AF_UNSPEC) })
		if err != nil {
			return err
		}
		to := w.p.Dst().Addr()
		k := slices.IndexFunc(addrs, func(a netlink.Addr) bool { return addrOf(a.IP) == to })
		if k < 0 {
			w.drop(w.at.Label+" doesn't have its address "+to.String()+" on the LAN", hint)
			return nil
		}
		l, err := netlink.LinkByIndex(addrs[k].LinkIndex)
		if err != nil {
			return err
		}
		if w.isDown(l) {
			w.out.Hint = hint
			return nil
		}
		w.step(l.Attrs().Name, "arrives from the LAN", "")
		next = &hop{w.at, l.Attrs().Index}
		return nil
	})
	return next, err
}

// crossLAN drops the packet if there is an obstacle between the current task's address on a LAN and another machine.
func (w *walk) crossLAN(ctx context.Context, own, other netip.Addr) {
	obstacles, err := lanhost.Between(ctx, w.at.Netns, own, other)
	if err != nil {
		w.doubt("can't check the LAN: " + err.Error())
	}
	for _, o := range obstacles {
		w.step("LAN", o.Text, "")
		if !o.Unsure {
			w.drop(o.Text, o.Hint)
		}
	}
}
