package nl

import (
	"fmt"
	"net/netip"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"
)

// A Diversion is a routing rule that sends the packets for an address to another table than main, as a VPN's rule does.
type Diversion struct {
	To              netip.Addr
	Priority, Table int
}

// Diverted returns the rule that made the kernel choose the route taken to an address, instead of the main table's
// route by the device dev. It returns nil if the packets take that device, or if no rule is the cause.
func Diverted(to netip.Addr, taken netlink.Route, dev int) (*Diversion, error) {
	if taken.Table == unix.RT_TABLE_MAIN || taken.Type == unix.RTN_LOCAL || taken.LinkIndex == dev {
		return nil, nil
	}
	rules, err := Dump(func() ([]netlink.Rule, error) {
		return netlink.RuleListFiltered(taken.Family, &netlink.Rule{Table: taken.Table}, netlink.RT_FILTER_TABLE)
	})
	if err != nil || len(rules) == 0 {
		return nil, err
	}
	return &Diversion{To: to, Priority: rules[0].Priority, Table: taken.Table}, nil
}

// String names the rule as 'ip rule' lists it.
func (d Diversion) String() string {
	return fmt.Sprintf("the routing rule \"%d: lookup %d\"", d.Priority, d.Table)
}

// Advice says how to let the main table's routes to one or two addresses come before the rule.
func (d Diversion) Advice() string {
	ip := "ip"
	if d.To.Is6() {
		ip = "ip -6"
	}
	return fmt.Sprintf("let routes to single addresses come first with '%s rule add pref %d lookup main suppress_prefixlength %d', "+
		"and run that whenever the VPN starts", ip, max(d.Priority-1, 1), d.To.BitLen()-2)
}
