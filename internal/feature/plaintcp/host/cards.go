package host

import (
	"fmt"
	"slices"

	"github.com/vishvananda/netlink"

	"github.com/shoalnet/shoal/internal/kernel/nl"
)

// card is a device that sends to other nodes.
type card struct {
	name  string
	index int
}

// cards is what was last read of them.
type cards struct {
	stamp nl.Stamp
	names []string // nil: never read
	list  []card
	unfit string
	slow  bool
}

// update reads the cards if they may have changed. A change of offloads is one of links.
func (c *cards) update(cfg Config) error {
	stamp, noticed := cfg.Notices.At(cfg.Host, "")
	names := cfg.Cards()
	if noticed && c.names != nil && slices.Equal(names, c.names) && stamp.Since(c.stamp)&nl.Links == 0 {
		return nil
	}
	return nl.Do(cfg.Host, func() error {
		links, err := nl.Dump(netlink.LinkList)
		if err != nil {
			return fmt.Errorf("list devices: %w", err)
		}
		*c = cards{stamp: stamp, names: names}
		for _, l := range links {
			if a := l.Attrs(); slices.Contains(names, a.Name) {
				c.list = append(c.list, card{a.Name, a.Index})
				c.slow = c.slow || slowBelow(l, links, len(links))
				if a.EncapType != "ether" {
					c.unfit = a.Name + " is no Ethernet device"
				}
			}
		}
		if len(c.list) == 0 {
			c.unfit = "no device sends to other nodes"
		}
		return nil
	})
}

// slowBelow reports whether a device, or one that sends for it, doesn't offload tunnels. Bridges, bonds and VLANs claim
// that they do. depth limits the search.
func slowBelow(l netlink.Link, links []netlink.Link, depth int) bool {
	a := l.Attrs()
	if offload, err := nl.TunnelOffload(a.Name); err == nil && !offload.Active {
		return true
	}
	stacked := l.Type() != "veth" && a.NetNsID < 0 // else its parent is a peer, or in another namespace
	return depth > 0 && slices.ContainsFunc(links, func(lower netlink.Link) bool {
		b := lower.Attrs()
		below := b.MasterIndex == a.Index && lower.Type() != "tuntap" || stacked && b.Index == a.ParentIndex
		return below && slowBelow(lower, links, depth-1)
	})
}
