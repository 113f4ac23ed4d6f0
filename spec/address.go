package spec

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"net/netip"
	"slices"
	"strings"
	"time"
	"unicode"

	"github.com/shoalnet/shoal/internal/base/levels"
)

// The ways in which a floating address is made known to the network around the cluster.
const (
	AnnounceARP     = "arp"     // one node has it, and answers ARP and NDP
	AnnounceRoute   = "route"   // every healthy node has it, and a routing daemon announces it
	AnnounceCommand = "command" // one node has it, and runs a program when it takes it
)

// Limits of floating addresses.
const (
	MaxAddresses          = 256 // in a cluster
	maxAddressConstraints = 64
	maxAddressText        = 16 << 10         // bytes of an address's labels and constraints; every node gets them
	maxFailoverAfter      = 10 * time.Second // well below the time for which a kernel keeps an address without its agent
	maxCommandTimeout     = 30 * time.Minute
	maxInterfaceName      = 15 // IFNAMSIZ, without the NUL
)

// DefaultCommandTimeout is the time for the program of AnnounceCommand, with all its tries.
const DefaultCommandTimeout = 20 * time.Second

// Address is a floating address: it belongs to the cluster, and moves between nodes. Its name and its IP addresses
// never change, and services refer to it by its name.
type Address struct {
	ID     string            `json:"id,omitempty" level:"11"`
	Name   string            `json:"name,omitempty" level:"11"`
	Labels map[string]string `json:"labels,omitempty" level:"11"`
	// Addrs has one IP address, or one of each family with IPv4 first. They move together.
	Addrs    []netip.Addr `json:"addrs,omitempty" level:"11"`
	Announce string       `json:"announce,omitempty" level:"11"`
	// Interface is the device on which a node announces it; empty: the one whose subnet has the address.
	Interface   string   `json:"interface,omitempty" level:"11"`
	Constraints []string `json:"constraints,omitempty" level:"11"`
	// FailoverAfter is how long a holder may be silent until another node takes the address; 0: as short as possible.
	FailoverAfter time.Duration `json:"failover_after,omitempty" level:"17"`
	// CommandTimeout is how long the program of AnnounceCommand may take; 0: DefaultCommandTimeout.
	CommandTimeout time.Duration `json:"command_timeout,omitempty" level:"23"`
	// MoveTo is the ID of the node that the last move named. Moves grows with each move.
	MoveTo  string `json:"move_to,omitempty" level:"11"`
	Moves   uint64 `json:"moves,omitempty" level:"11"`
	Version uint64 `json:"version,omitempty" level:"11"`
	Created int64  `json:"created,omitempty" level:"11"` // Unix milliseconds
}

// Clone returns a deep copy.
func (a Address) Clone() Address {
	a.Labels, a.Addrs, a.Constraints = maps.Clone(a.Labels), slices.Clone(a.Addrs), slices.Clone(a.Constraints)
	return a
}

// Allows reports whether the managers let a node hold the address.
func (a Address) Allows(n Node) bool { return a.Bars(n) == "" }

// Bars returns why the managers don't let a node hold the address, or "" if they do.
func (a Address) Bars(n Node) string {
	switch {
	case n.Level < levels.V0_3:
		return fmt.Sprintf("its shoal has feature level %d, and floating addresses need %d", n.Level, levels.V0_3)
	case n.Availability == AvailabilityDrain:
		return "it is drained"
	}
	for _, text := range a.Constraints {
		if c, err := ParseConstraint(text); err != nil || !c.Match(n) {
			return "it doesn't meet the constraint " + text
		}
	}
	return ""
}

// Validate reports the first thing wrong.
func (a Address) Validate() error {
	if err := ValidateAddressName(a.Name); err != nil {
		return err
	}
	if err := cmp.Or(a.validateAddrs(), a.validateAnnounce(), a.validateTexts()); err != nil {
		return fmt.Errorf("address %s: %w", a.Name, err)
	}
	return nil
}

// ValidateAddressName checks the name of a floating address. It begins with a letter, so that --publish can tell it
// from an IP address.
func ValidateAddressName(name string) error {
	if name != "" && !unicode.IsLetter(rune(name[0])) {
		return fmt.Errorf("address name %q: begin it with a letter, like public", name)
	}
	if strings.EqualFold(name, "localhost") {
		return fmt.Errorf("address name %q: it stands for 127.0.0.1: choose another, like public", name)
	}
	return ValidateName("address", name)
}

func (a Address) validateAddrs() error {
	if n := len(a.Addrs); n == 0 || n > 2 || n == 2 && a.Addrs[0].Is4() == a.Addrs[1].Is4() {
		return fmt.Errorf("%d IP addresses: give one, or one of IPv4 and one of IPv6", n)
	}
	for _, ip := range a.Addrs {
		if !ip.IsGlobalUnicast() || ip.Is4In6() || ip.Zone() != "" || ip.Is4() && !usableIPv4(ip) {
			return fmt.Errorf("%s can't be a machine's address: use a public or private unicast address", ip)
		}
	}
	return nil
}

// usableIPv4 reports whether an address is outside of 0.0.0.0/8 and 240.0.0.0/4.
func usableIPv4(ip netip.Addr) bool { return ip.As4()[0] > 0 && ip.As4()[0] < 240 }

func (a Address) validateAnnounce() error {
	odd := func(r rune) bool { return r <= ' ' || r > '~' || r == '/' || r == ':' }
	switch {
	case !slices.Contains([]string{AnnounceARP, AnnounceRoute, AnnounceCommand}, a.Announce):
		return fmt.Errorf("announce %q: use %s, %s or %s", a.Announce, AnnounceARP, AnnounceRoute, AnnounceCommand)
	case a.FailoverAfter < 0 || a.FailoverAfter > maxFailoverAfter:
		return fmt.Errorf("failover after %s: use up to %s, or 0 for as soon as possible", a.FailoverAfter, maxFailoverAfter)
	case a.FailoverAfter > 0 && a.Announce == AnnounceRoute:
		return errors.New("with announce route, the routing daemon has the time of a failover: use --failover-after 0")
	case a.CommandTimeout != 0 && (a.CommandTimeout < time.Second || a.CommandTimeout > maxCommandTimeout):
		return fmt.Errorf("command timeout %s: use 1s to %s, or 0 for %s", a.CommandTimeout, maxCommandTimeout, DefaultCommandTimeout)
	case a.CommandTimeout != 0 && a.Announce != AnnounceCommand:
		return errors.New("only announce command runs a program: use --command-timeout 0")
	case len(a.Interface) > maxInterfaceName || strings.ContainsFunc(a.Interface, odd):
		return fmt.Errorf("interface %q: use the name of a network device, like eth0", a.Interface)
	}
	return nil
}

func (a Address) validateTexts() error {
	if len(a.Constraints) > maxAddressConstraints {
		return fmt.Errorf("%d constraints: use %d at most", len(a.Constraints), maxAddressConstraints)
	}
	size := 0
	for _, c := range a.Constraints {
		if _, err := ParseConstraint(c); err != nil {
			return err
		}
		size += len(c)
	}
	for k, v := range a.Labels {
		size += len(k) + len(v)
	}
	if size > maxAddressText {
		return fmt.Errorf("its labels and constraints have %d bytes: use %d at most", size, maxAddressText)
	}
	return nil
}

// AddressNames returns the names of the floating addresses that a service uses, sorted.
func (s ServiceSpec) AddressNames() []string {
	var out []string
	if s.Egress != "" {
		out = append(out, s.Egress)
	}
	for _, p := range s.Ports {
		if p.Floating != "" {
			out = append(out, p.Floating)
		}
	}
	for _, r := range s.Routes {
		out = append(out, r.options().Addresses...)
	}
	slices.Sort(out)
	return slices.Compact(out)
}

// ArrivesAt returns the IP addresses at which a floating address's packets arrive at this node.
func (v *View) ArrivesAt(a Address) []netip.Addr {
	if own, ok := v.Translated[a.ID]; ok {
		return append(slices.Clip(a.Addrs), own)
	}
	return a.Addrs
}

// AddressNamed returns the floating address of a name, as Port.Floating and ServiceSpec.Egress have it.
func (v *View) AddressNamed(name string) (Address, bool) {
	i := slices.IndexFunc(v.Addresses, func(a Address) bool { return a.Name == name })
	if i < 0 {
		return Address{}, false
	}
	return v.Addresses[i], true
}
