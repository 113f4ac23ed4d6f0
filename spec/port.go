package spec

import (
	"cmp"
	"fmt"
	"net/netip"
	"slices"
	"strings"

	"github.com/shoalnet/shoal/internal/base/levels"
)

// Modes of a published port, the first two in Docker's words.
const (
	PortIngress = "ingress" // every node answers, and balances over all replicas
	PortHost    = "host"    // the task's node answers, for that task
	PortLocal   = "local"   // nodes with a replica answer, and balance over theirs
)

// Protocols of a published port.
const (
	TCP  = "tcp"
	UDP  = "udp"
	SCTP = "sctp"
)

// Dynamic ports: where a published port of 0 gets its number, as in Docker
// Swarm.
const (
	MinDynamicPort = 30000
	MaxDynamicPort = 32767
)

// Port is one published port.
type Port struct {
	Published uint16     `json:"published"` // on the node; 0: one from the dynamic ports
	Target    uint16     `json:"target"`    // in the task
	Protocol  string     `json:"protocol"`
	Mode      string     `json:"mode"`
	Addr      netip.Addr `json:"addr,omitzero"` // only this address of the node; zero: all
	// NAT lets servers see the node instead of the client.
	NAT bool `json:"nat,omitempty"`
	// Floating is the name of the only floating address that has the port; empty: see Addr.
	Floating string `json:"floating,omitempty" level:"11"`
	// RangeStart and RangeEnd replace the dynamic ports for a single task's port that has no number yet.
	RangeStart uint16 `json:"range_start,omitempty" level:"28"`
	RangeEnd   uint16 `json:"range_end,omitempty" level:"28"`
}

// HasRange reports whether the port gets its number from a range of its own.
func (p Port) HasRange() bool { return p.RangeStart != 0 || p.RangeEnd != 0 }

// String is the port as "docker ps" shows it: "127.0.0.1:8080->80/tcp".
func (p Port) String() string {
	host := ""
	if p.Addr.IsValid() {
		host = netip.AddrPortFrom(p.Addr, p.Published).String()
	} else {
		host = fmt.Sprintf("%s:%d", cmp.Or(p.Floating, "*"), p.Published)
	}
	s := fmt.Sprintf("%s->%d/%s", host, p.Target, p.Protocol)
	if p.Mode != PortIngress {
		s += " (" + p.Mode + ")"
	}
	return s
}

// Clashes tells whether p and o can't both be published on one node.
func (p Port) Clashes(o Port) bool {
	return p.Published != 0 && p.Published == o.Published && p.Protocol == o.Protocol &&
		(p.everywhere() || o.everywhere() || p.Addr == o.Addr && p.Floating == o.Floating)
}

// everywhere reports whether the port is published on all addresses.
func (p Port) everywhere() bool { return !p.Addr.IsValid() && p.Floating == "" }

// Validate reports the first thing wrong.
func (p Port) Validate() error {
	switch {
	case p.Target == 0:
		return fmt.Errorf("published port %d: the target port is missing: use 1 to 65535", p.Published)
	case !slices.Contains([]string{TCP, UDP, SCTP}, p.Protocol):
		return fmt.Errorf("published port %d: protocol %q is unknown: use tcp, udp or sctp", p.Published, p.Protocol)
	case !slices.Contains([]string{PortIngress, PortHost, PortLocal}, p.Mode):
		return fmt.Errorf("published port %d: mode %q is unknown: use ingress, host or local", p.Published, p.Mode)
	case p.HasRange() && (p.Published != 0 || p.Mode != PortHost || p.RangeStart == 0 || p.RangeEnd < p.RangeStart):
		return fmt.Errorf("port %d: the range %d-%d is invalid: give a rising range from 1 on, in mode host and without a published port",
			p.Target, p.RangeStart, p.RangeEnd)
	case p.Addr.IsValid() && (p.Addr.IsUnspecified() || p.Addr.IsMulticast()):
		return fmt.Errorf("published port %d: %s is not an address of a node", p.Published, p.Addr)
	case p.Addr.Is6() && p.Addr.IsLoopback():
		return fmt.Errorf("published port %d: Linux can't forward connections to %s: use 127.0.0.1", p.Published, p.Addr)
	case p.Addr.Is6() && p.Addr.IsLinkLocalUnicast():
		return fmt.Errorf("published port %d: address %s is link-local: use a global or unique local address of the node", p.Published, p.Addr)
	case p.Floating != "" && p.Addr.IsValid():
		return fmt.Errorf("published port %d: give either the floating address %s, or %s", p.Published, p.Floating, p.Addr)
	case p.Floating != "" && p.Mode == PortHost:
		return fmt.Errorf("published port %d: %s is no IP address, and only services have ports at floating addresses, "+
			"in mode ingress or local", p.Published, p.Floating)
	case p.Floating != "":
		return ValidateAddressName(p.Floating)
	}
	return nil
}

// PortsNeedLevel returns the feature level that knows the ports' addresses.
func PortsNeedLevel(ports []Port) (level int, what string) {
	for _, p := range ports {
		if p.Addr.Is6() {
			return levels.V0_2, "published port at " + p.Addr.String()
		}
	}
	return 0, ""
}

// MaxPorts is how many ports one service or task may publish.
const MaxPorts = 16384

// ValidatePorts reports the first port that is wrong or given twice.
func ValidatePorts(ports []Port) error {
	if len(ports) > MaxPorts {
		return fmt.Errorf("%d published ports are too many: publish at most %d", len(ports), MaxPorts)
	}
	type number struct {
		published uint16
		protocol  string
	}
	seen := map[number][]Port{}
	for _, p := range ports {
		if err := p.Validate(); err != nil {
			return err
		}
		k := number{p.Published, p.Protocol}
		if slices.ContainsFunc(seen[k], p.Clashes) {
			return fmt.Errorf("port %d/%s is published twice", p.Published, p.Protocol)
		}
		if p.Published != 0 {
			seen[k] = append(seen[k], p)
		}
	}
	return nil
}

// DistinctPorts checks ports that were given with host addresses, and drops repeats. Both 0.0.0.0 and
// :: stand for all addresses of a node, so a port that is given for both is one port.
func DistinctPorts(ports []Port) ([]Port, error) {
	var out []Port
	seen := map[Port]bool{}
	for _, p := range ports {
		if !seen[p] || p.Published == 0 {
			out = append(out, p)
		}
		seen[p] = true
	}
	err := ValidatePorts(out)
	if err != nil && len(out) <= MaxPorts && !slices.ContainsFunc(out, func(p Port) bool { return p.Validate() != nil }) {
		err = fmt.Errorf("%w: 0.0.0.0 and :: both stand for all addresses, of IPv4 and IPv6: give the port once, or for single addresses", err)
	}
	return out, err
}

// ComparePorts orders ports.
func ComparePorts(a, b Port) int {
	return cmp.Or(cmp.Compare(a.Published, b.Published), strings.Compare(a.Protocol, b.Protocol),
		a.Addr.Compare(b.Addr), strings.Compare(a.Floating, b.Floating), cmp.Compare(a.Target, b.Target),
		cmp.Compare(a.RangeStart, b.RangeStart), cmp.Compare(a.RangeEnd, b.RangeEnd))
}
