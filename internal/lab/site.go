package lab

import (
	"cmp"
	"context"
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"time"
)

// Values of Site.NAT. No NAT has hairpin: a site's nodes can't reach its public address.
const (
	// NATKeep keeps source ports where it can, and lets in only replies from the address and port
	// that a node has sent to. Other packets leave no trace, as in a home router.
	NATKeep = "keep"
	// NATPlain is NATKeep without a firewall, as on a host of virtual machines. An unasked packet takes its port for 30 s.
	NATPlain = "plain"
	// NATRandom gives each flow a random source port.
	NATRandom = "random"
	// NATOpen is no NAT: the underlay has a route to the site's range.
	NATOpen = "open"
)

// Site is a LAN behind a router. The underlay is its Internet. The zero value of a field is its default.
type Site struct {
	Name  string   `json:"name"`
	Nodes []string `json:"nodes"` // get the range's addresses 2, 3, … in this order; the router has 1
	NAT   string   `json:"nat"`   // NATKeep
	// Range is the LAN's: 192.168.1.0/24 behind every NAT, and 198.18.N.0/24 in the Nth site if it is open.
	Range netip.Prefix `json:"range"`
	NoUDP bool         `json:"no_udp,omitempty"` // the router passes no UDP
	MTU   int          `json:"mtu"`              // of the uplink, bytes; the underlay's
	// NoICMP makes the router send and pass no ICMP errors, and drop IP fragments.
	NoICMP bool `json:"no_icmp,omitempty"`
	// Delay is added to each packet on the uplink, in each direction. It varies by up to
	// Jitter either way, and packets keep their order.
	Delay  time.Duration `json:"delay,omitempty"`
	Jitter time.Duration `json:"jitter,omitempty"`
	Loss   float64       `json:"loss,omitempty"` // percent of the uplink's packets, in each direction
}

// Router is a site of a lab that is up.
type Router struct {
	Site
	Netns  string     `json:"netns"`
	Public netip.Addr `json:"public"` // its address on the underlay
}

const (
	// maxSiteNodes is how many senders a partition can tell apart behind one address; see cutRules.
	maxSiteNodes = 63
	maxDelay     = 5 * time.Second
)

// check validates the settings that can change while a site runs.
func (s *Site) check(underlayMTU int) error {
	switch {
	case s.MTU < minMTU || s.MTU > underlayMTU:
		return fmt.Errorf("site %s: MTU %d is out of range: use %d to the underlay's %d bytes", s.Name, s.MTU, minMTU, underlayMTU)
	case s.Delay < 0 || s.Delay > maxDelay:
		return fmt.Errorf("site %s: delay %s is out of range: use 0 to %s", s.Name, s.Delay, maxDelay)
	case s.Jitter < 0 || s.Jitter > s.Delay:
		return fmt.Errorf("site %s: jitter %s is out of range: use 0 to the delay, %s", s.Name, s.Jitter, s.Delay)
	case !(s.Loss >= 0 && s.Loss <= 100):
		return fmt.Errorf("site %s: loss %v is out of range: use 0 to 100 percent", s.Name, s.Loss)
	}
	return nil
}

// planSites validates the sites, fills in their defaults and moves their nodes into them. It creates nothing.
func (l *Lab) planSites(o Options) error {
	if len(o.Sites) > 0 && l.IP != IPv4 {
		return fmt.Errorf("sites have only IPv4: use IP version %s, or no sites", IPv4)
	}
	for i, s := range o.Sites {
		s.NAT, s.MTU, s.Nodes = cmp.Or(s.NAT, NATKeep), cmp.Or(s.MTU, l.MTU), slices.Clone(s.Nodes)
		if s.Range == (netip.Prefix{}) {
			s.Range = netip.MustParsePrefix("192.168.1.0/24")
			if s.NAT == NATOpen {
				s.Range = netip.PrefixFrom(netip.AddrFrom4([4]byte{198, 18, byte(i + 1), 0}), 24)
			}
		}
		s.Range = s.Range.Masked()
		if err := l.checkNewSite(s, o); err != nil {
			return err
		}
		a := s.gateway()
		for _, name := range s.Nodes {
			n, err := l.find(name)
			if err != nil {
				return fmt.Errorf("site %s: %w", s.Name, err)
			}
			if n.Site != "" {
				return fmt.Errorf("site %s: %s is already in site %s: name each node once", s.Name, name, n.Site)
			}
			a = a.Next()
			n.Site, n.Addr = s.Name, a
		}
		public, err := l.freeAddr()
		if err != nil {
			return fmt.Errorf("site %s: %w", s.Name, err)
		}
		l.Sites = append(l.Sites, Router{Site: s, Netns: l.prefix() + "-site-" + s.Name, Public: public})
	}
	return nil
}

func (l *Lab) checkNewSite(s Site, o Options) error {
	switch {
	case !nameRE.MatchString(s.Name):
		return fmt.Errorf("site name %q: use a letter, then up to 15 letters and digits, all small", s.Name)
	case !slices.Contains([]string{NATKeep, NATPlain, NATRandom, NATOpen}, s.NAT):
		return fmt.Errorf("site %s: NAT %q: use %s, %s, %s or %s", s.Name, s.NAT, NATKeep, NATPlain, NATRandom, NATOpen)
	case len(s.Nodes) == 0 || len(s.Nodes) > maxSiteNodes:
		return fmt.Errorf("site %s has %d nodes: give it 1 to %d", s.Name, len(s.Nodes), maxSiteNodes)
	case !s.Range.Addr().Is4() || s.Range.Overlaps(l.Subnet()):
		return fmt.Errorf("site %s: range %s: use an IPv4 range outside of the underlay's %s", s.Name, s.Range, l.Subnet())
	case 1<<(32-s.Range.Bits()) < len(s.Nodes)+3:
		return fmt.Errorf("site %s: range %s is too small for a router and %d nodes: use a larger one", s.Name, s.Range, len(s.Nodes))
	case o.Mesh && slices.Contains(s.Nodes, l.NodeList[0].Name):
		return fmt.Errorf("site %s: node1 begins the mesh and needs a public address: leave it out of the sites", s.Name)
	case s.NAT != NATOpen && !o.Mesh && !o.NoInit:
		return fmt.Errorf("site %s: nodes behind a NAT can only join a cluster with the mesh: use --mesh, --no-init or nat=%s", s.Name, NATOpen)
	}
	for _, r := range l.Sites {
		if r.Name == s.Name {
			return fmt.Errorf("two sites are named %s: rename one", s.Name)
		}
		if (r.NAT == NATOpen || s.NAT == NATOpen) && r.Range.Overlaps(s.Range) {
			return fmt.Errorf("sites %s and %s have overlapping ranges, and one has no NAT: use another range", r.Name, s.Name)
		}
	}
	return s.check(l.MTU)
}

func (s *Site) gateway() netip.Addr { return s.Range.Addr().Next() }

// freeAddr returns a public address for a router. It counts down from the lowest one in use, so that
// an address comes back only after the neighbours have long forgotten it.
func (l *Lab) freeAddr() (netip.Addr, error) {
	a, used := l.Gateway(), map[netip.Addr]bool{}
	for i, n := range l.NodeList {
		used[n.Addr], used[l.node(i+1).Addr] = true, true
	}
	for _, r := range l.Sites {
		used[r.Public] = true
		if r.Public.Less(a) {
			a = r.Public
		}
	}
	for range 254 {
		if a = a.Prev(); a == l.Subnet().Addr() {
			a = l.Gateway().Prev()
		}
		if !used[a] {
			return a, nil
		}
	}
	return a, fmt.Errorf("the underlay %s has no free address: use fewer nodes or sites", l.Subnet())
}

// Router returns the site with this name.
func (l *Lab) Router(site string) (Router, error) {
	if r := l.router(site); r != nil {
		return *r, nil
	}
	var names []string
	for _, r := range l.Sites {
		names = append(names, r.Name)
	}
	return Router{}, fmt.Errorf("no such site: %s: lab %s has %s", site, l.Name, cmp.Or(strings.Join(names, ", "), "none"))
}

// router returns nil if there is no such site, as for the Site of a node on the underlay.
func (l *Lab) router(site string) *Router {
	if i := slices.IndexFunc(l.Sites, func(r Router) bool { return r.Name == site }); i >= 0 {
		return &l.Sites[i]
	}
	return nil
}

// ChangeSite changes a running site. The function edit may set NoUDP, NoICMP, MTU, Delay, Jitter and Loss.
// The NAT keeps its flows.
func (l *Lab) ChangeSite(ctx context.Context, site string, edit func(*Site)) error {
	if _, err := l.Router(site); err != nil {
		return err
	}
	return l.change(func() error {
		r := l.router(site)
		s := r.Site
		s.Nodes = slices.Clone(s.Nodes)
		edit(&s)
		s.MTU = cmp.Or(s.MTU, l.MTU)
		if s.Name != r.Name || s.NAT != r.NAT || s.Range != r.Range || !slices.Equal(s.Nodes, r.Nodes) {
			return fmt.Errorf("site %s: its name, nodes, NAT and range can't change: create another lab", site)
		}
		if err := s.check(l.MTU); err != nil {
			return err
		}
		r.Site = s
		return l.configure(ctx, r)
	})
}

// ReaddressSite gives a site another public address and returns it. The NAT forgets its flows, as
// when a DSL line reconnects.
func (l *Lab) ReaddressSite(ctx context.Context, site string) (to netip.Addr, err error) {
	if _, err := l.Router(site); err != nil {
		return to, err
	}
	err = l.change(func() error {
		if to, err = l.freeAddr(); err != nil {
			return fmt.Errorf("site %s: %w", site, err)
		}
		if err := l.movePublic(l.router(site), to); err != nil {
			return fmt.Errorf("site %s: %w", site, err)
		}
		return l.applyCuts(ctx)
	})
	return to, err
}
