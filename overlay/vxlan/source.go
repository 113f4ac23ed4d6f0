package vxlan

import (
	"fmt"
	"net/netip"

	"github.com/vishvananda/netlink"
	rtnl "github.com/vishvananda/netlink/nl"
	"golang.org/x/sys/unix"

	"github.com/shoalnet/shoal/internal/kernel/nl"
	"github.com/shoalnet/shoal/overlay"
)

// putSource gives a VXLAN device the source address that o wants, or lets the route choose one. The device stays, and
// so do its routes.
func (d *Dataplane) putSource(o overlay.VXLAN, l netlink.Link) error {
	v, ok := l.(*netlink.Vxlan)
	if !ok {
		return nil
	}
	had := overlay.VXLAN{Local: addrOf(v.SrcAddr)}
	if had.Local == o.Local || !had.HasSource() && !o.HasSource() {
		return nil
	}
	attr, source := rtnl.IFLA_VXLAN_LOCAL, netip.IPv4Unspecified()
	if o.Local.Is6() {
		attr, source = rtnl.IFLA_VXLAN_LOCAL6, netip.IPv6Unspecified()
	}
	if o.HasSource() {
		source = o.Local
	}
	// The library would send all attributes, and the kernel refuses most of them in a change.
	req := rtnl.NewNetlinkRequest(unix.RTM_NEWLINK, unix.NLM_F_ACK)
	msg := rtnl.NewIfInfomsg(unix.AF_UNSPEC)
	msg.Index = int32(v.Index)
	info := rtnl.NewRtAttr(unix.IFLA_LINKINFO, nil)
	info.AddRtAttr(rtnl.IFLA_INFO_KIND, rtnl.NonZeroTerminated(v.Type()))
	info.AddRtAttr(rtnl.IFLA_INFO_DATA, nil).AddRtAttr(attr, source.AsSlice())
	req.AddData(msg)
	req.AddData(info)
	err := d.do(o.Netns, func() error {
		_, err := req.Execute(unix.NETLINK_ROUTE, 0)
		return err
	})
	if err == nil && o.HasSource() && o.Local.Is4() { // each forwarding entry caches its route, with the source
		err = d.do("", func() error { return nl.SetSysctl("net.ipv4.route.flush", "1") })
	}
	if err != nil {
		return fmt.Errorf("change the source address of device %s: %w", v.Name, err)
	}
	return nil
}
