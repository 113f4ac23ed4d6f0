package spec

import (
	"errors"
	"fmt"
	"net"
	"net/netip"
	"slices"
	"strconv"
	"strings"

	"github.com/shoalnet/shoal/internal/base/levels"
)

// Limits of backends outside of the cluster.
const (
	MaxBackends     = 32 // of one service
	MaxBackendAddrs = 16 // that one host name is followed to
	MaxBackendPorts = 32 // of one backend
	MaxBackendNodes = 16 // that connect to the backends of a service with constraints
)

// Backend is a server outside of the cluster, as its user names it.
type Backend struct {
	Host string     // in lower case; empty if Addr is set
	Addr netip.Addr // invalid if Host is set
	Port uint16     // the first one, which is checked
	more string     // the others, each after a comma
}

// Ports returns all ports of the backend. If there are several, each leads to the same port of the server. A single one
// gets the connections to all ports.
func (b Backend) Ports() []uint16 {
	out := []uint16{b.Port}
	for _, text := range strings.Split(b.more, ",")[1:] {
		n, _ := strconv.ParseUint(text, 10, 16) // ParseBackend has written it
		out = append(out, uint16(n))
	}
	return out
}

// ParseBackend reads HOST:PORT or HOST:PORT,PORT…, where HOST is a name or an address.
func ParseBackend(text string) (Backend, error) {
	host, port, err := net.SplitHostPort(text)
	if err != nil || host == "" {
		return Backend{}, fmt.Errorf("backend %q: use HOST:PORT, like 192.0.2.7:5432, [2001:db8::7]:5432 or db.example.com:5432", text)
	}
	var b Backend
	if strings.Count(port, ",") >= MaxBackendPorts {
		return Backend{}, fmt.Errorf("backend %.60q: use %d ports at most", text, MaxBackendPorts)
	}
	for word := range strings.SplitSeq(port, ",") {
		switch n, err := strconv.ParseUint(word, 10, 16); {
		case err != nil || n == 0:
			return Backend{}, fmt.Errorf("backend %q: use a port from 1 to 65535", text)
		case slices.Contains(b.Ports(), uint16(n)):
			return Backend{}, fmt.Errorf("backend %q: port %d is given twice", text, n)
		case b.Port == 0:
			b.Port = uint16(n)
		default:
			b.more += "," + strconv.FormatUint(n, 10)
		}
	}
	if a, err := netip.ParseAddr(host); err == nil {
		b.Addr = a.Unmap()
		if err := CheckBackendAddr(b.Addr); err != nil {
			return Backend{}, fmt.Errorf("backend %s: %w: use an address at which all nodes reach the server", text, err)
		}
		return b, nil
	}
	b.Host = strings.ToLower(host)
	switch name := strings.TrimSuffix(b.Host, "."); {
	case !isHostName(name):
		return Backend{}, fmt.Errorf("backend %q: %q is neither an IP address nor a host name", text, host)
	case name == "localhost" || strings.HasSuffix(name, ".localhost"):
		return Backend{}, fmt.Errorf("backend %s: %s is the loopback of each node: use a name by which all nodes reach the server", text, name)
	}
	return b, nil
}

// isHostName reports whether a text in lower case is a DNS name that can't be mistaken for an address.
func isHostName(name string) bool {
	labels := strings.Split(name, ".")
	return len(name) <= 253 && strings.Trim(labels[len(labels)-1], "0123456789") != "" &&
		!slices.ContainsFunc(labels, func(l string) bool {
			return l == "" || len(l) > 63 || l[0] == '-' || strings.Trim(l, "abcdefghijklmnopqrstuvwxyz0123456789-_") != ""
		})
}

// String returns the one spelling of a backend.
func (b Backend) String() string {
	if b.Host == "" {
		return netip.AddrPortFrom(b.Addr, b.Port).String() + b.more
	}
	return b.Host + ":" + strconv.Itoa(int(b.Port)) + b.more
}

// noServers are the ranges that have no servers, though they count as global: "this network", the reserved IPv4
// addresses, and Shoal's own IPv6 prefix.
var noServers = []netip.Prefix{
	netip.MustParsePrefix("0.0.0.0/8"), netip.MustParsePrefix("240.0.0.0/4"), netip.MustParsePrefix("fd53:686f:616c::/48"),
}

// CheckBackendAddr says why an address can't be a backend's, or returns nil.
func CheckBackendAddr(a netip.Addr) error {
	switch {
	case a.IsLoopback():
		return fmt.Errorf("%s is a loopback address", a)
	case a.IsLinkLocalUnicast() || a.Zone() != "":
		return fmt.Errorf("%s is a link-local address", a)
	case !a.IsGlobalUnicast() || a.Is4In6() || slices.ContainsFunc(noServers, func(p netip.Prefix) bool { return p.Contains(a) }):
		return fmt.Errorf("%s is not the address of a server", a)
	}
	return nil
}

// HasAddr reports whether an address is one that the node has told the managers.
func (n *Node) HasAddr(a netip.Addr) bool {
	return a == n.Addr || a == n.ListenAddr || a == n.DataPathAddr
}

// HasAgentAt reports whether the node's agent listens at an address and port.
func (n *Node) HasAgentAt(at netip.AddrPort) bool {
	return n.HasAddr(at.Addr()) && (int(at.Port()) == n.ControlPort || int(at.Port()) == n.GossipPort)
}

// HasBackends reports whether the service leads to servers outside of the cluster.
func (s ServiceSpec) HasBackends() bool { return len(s.Backends) > 0 }

// BackendsLevel returns the feature level that all nodes need for the spec's backends.
func (s ServiceSpec) BackendsLevel() int {
	several := slices.ContainsFunc(s.Backends, func(b string) bool { return strings.Contains(b, ",") })
	if several || s.BackendCheck != "" || len(s.BackendConstraints) > 0 {
		return levels.V1_0
	}
	return levels.V0_4
}

// HasProgram reports whether the spec has an image or a command.
func (s ServiceSpec) HasProgram() bool { return s.Task.Image != "" || len(s.Task.Command) > 0 }

// ParsedBackends returns the valid ones of the spec's backends.
func (s ServiceSpec) ParsedBackends() (out []Backend) {
	for _, text := range s.Backends {
		if b, err := ParseBackend(text); err == nil {
			out = append(out, b)
		}
	}
	return out
}

// NamesBackend reports whether the spec has a backend, which is given in its one spelling.
func (s ServiceSpec) NamesBackend(backend string) bool {
	return slices.ContainsFunc(s.ParsedBackends(), func(b Backend) bool { return b.String() == backend })
}

// ValidateBackends checks the values of [ServiceSpec.Backends].
func ValidateBackends(backends []string) error {
	if len(backends) > MaxBackends {
		return fmt.Errorf("%d backends: use %d at most", len(backends), MaxBackends)
	}
	seen := map[Backend]bool{}
	for _, text := range backends {
		b, err := ParseBackend(text)
		if err != nil {
			return err
		}
		if seen[b] {
			return fmt.Errorf("backend %s is given twice", b)
		}
		seen[b] = true
	}
	return nil
}

// validateBackends checks a service that has backends. It may keep a program for later, without replicas.
func (s ServiceSpec) validateBackends() error {
	switch {
	case s.Attaches():
		return errors.New("a service can't have both --backend and --attach: leave one out")
	case s.Global() || s.Job():
		return fmt.Errorf("a service with backends runs no tasks, so it can't have mode %s: leave the mode out", s.Mode)
	case s.Replicas != 0:
		return errors.New("a service has either backends or replicas: to move into the cluster, remove all backends with " +
			"--backend-rm in the same update; to use backends, set the replicas to 0")
	case slices.ContainsFunc(s.Ports, func(p Port) bool { return p.Mode == PortHost }):
		return errors.New("a service with backends has no tasks to publish with mode=host: use mode ingress or local")
	case slices.ContainsFunc(s.Ports, func(p Port) bool { return p.Protocol == SCTP }):
		return errors.New("backends get TCP and UDP only: remove the ports with SCTP")
	case s.HasProgram():
		if err := s.Task.Validate(); err != nil {
			return err
		}
	case s.Egress != "":
		return errors.New("connections to backends come from the client's node, not from an egress address: leave --egress out")
	case s.Task.Health != nil:
		return errors.New("backends are checked by TCP, and run no health command: leave the health check out")
	case s.Balance.Weight != "" || len(s.Balance.Prefer) > 0:
		return errors.New("backends are on no node, so they have no weights and none is nearer: leave these settings out")
	case s.Task.StopGrace < 0:
		return fmt.Errorf("stop grace period %s is negative", s.Task.StopGrace)
	}
	for _, c := range s.BackendConstraints {
		if _, err := ParseConstraint(c); err != nil {
			return fmt.Errorf("backend constraint: %w", err)
		}
	}
	_, err := ParseBackendCheck(s.BackendCheck)
	return errors.Join(err, ValidateBackends(s.Backends))
}

// Outside is what the managers know of a service's backends. It is replaced, never changed.
type Outside struct {
	// Servers are sorted by backend and address. They include those that were removed, until these have drained.
	Servers []OutsideServer `json:"servers,omitempty" level:"19"`
	// Failed has the host names whose last lookup failed. They keep their servers.
	Failed []FailedLookup `json:"failed_lookups,omitempty" level:"19"`
	// KeepsReplicas is set while the service's former replicas wait for a backend to take over.
	KeepsReplicas bool `json:"keeps_replicas,omitempty" level:"19"`
	// The service's versions from SameFrom to SameTo differ only in this struct. So they conflict with no update.
	SameFrom uint64 `json:"same_from,omitempty" level:"19"`
	SameTo   uint64 `json:"same_to,omitempty" level:"19"`
	// Nodes are the IDs of those that connect to the servers, if the service has constraints for that.
	Nodes []string `json:"nodes,omitempty" level:"23"`
}

// FailedLookup says why a backend's host name has no new addresses.
type FailedLookup struct {
	Backend string `json:"backend,omitempty" level:"19"`
	Message string `json:"message,omitempty" level:"19"`
}

// Values of [OutsideServer.Health].
const (
	BackendUp   = "up"
	BackendDown = "down"
)

// Values of [OutsideServer.Leaving].
const (
	BackendReplaced = "replaced" // it takes new connections only while nothing else does
	BackendDraining = "draining" // it takes none
)

// OutsideServer is one address of a backend.
type OutsideServer struct {
	Backend string     `json:"backend,omitempty" level:"19"` // as Backend.String spells it
	Addr    netip.Addr `json:"addr,omitzero" level:"19"`
	Port    uint16     `json:"port,omitempty" level:"19"`
	// StandIns are its address on each of the service's networks that has its IP version.
	StandIns []StandIn `json:"stand_ins,omitempty" level:"19"`
	// Health is the leader's verdict; empty: none yet. Message says why the server is down.
	Health  string `json:"health,omitempty" level:"19"`
	Message string `json:"message,omitempty" level:"19"`
	Leaving string `json:"leaving,omitempty" level:"19"` // empty: it stays
	// Via are those of Outside.Nodes that reach it. The other nodes use the first that is alive.
	Via []string `json:"via,omitempty" level:"23"`
}

// StandIn is the address by which a network knows an outside server.
type StandIn struct {
	Network string     `json:"network,omitempty" level:"19"` // ID
	Addr    netip.Addr `json:"addr,omitzero" level:"19"`
}

// At returns where the server listens.
func (o OutsideServer) At() netip.AddrPort { return netip.AddrPortFrom(o.Addr, o.Port) }

// String names the server for messages: its backend, and the address of a host name.
func (o OutsideServer) String() string {
	if first, _, _ := strings.Cut(o.Backend, ","); first == o.At().String() {
		return o.Backend
	}
	return fmt.Sprintf("%s (%s)", o.Backend, o.Addr)
}

// AllServers returns Servers. o may be nil.
func (o *Outside) AllServers() []OutsideServer {
	if o == nil {
		return nil
	}
	return o.Servers
}

// Ports returns those of the server's backend.
func (o OutsideServer) Ports() []uint16 {
	if !strings.Contains(o.Backend, ",") {
		return []uint16{o.Port}
	}
	b, _ := ParseBackend(o.Backend) // the managers have checked it
	return b.Ports()
}

// AllNodes returns Nodes. o may be nil.
func (o *Outside) AllNodes() []string {
	if o == nil {
		return nil
	}
	return o.Nodes
}

// Clone returns a deep copy, or nil for nil.
func (o *Outside) Clone() *Outside {
	if o == nil {
		return nil
	}
	out := *o
	out.Servers, out.Failed, out.Nodes = slices.Clone(o.Servers), slices.Clone(o.Failed), slices.Clone(o.Nodes)
	for i := range out.Servers {
		s := &out.Servers[i]
		s.StandIns, s.Via = slices.Clone(s.StandIns), slices.Clone(s.Via)
	}
	return &out
}

// outsidePrefix begins the Task of an endpoint that stands for an outside server. No task's ID has a hyphen.
const outsidePrefix = "backend-"

// Endpoint returns the endpoint by which a node knows the server of a service on a network. Each node makes its own, so
// it is never gossiped.
func (o OutsideServer) Endpoint(s *Service, on StandIn, node string) Endpoint {
	id := outsidePrefix + DerivedID(s.ID+" "+o.Backend+" "+o.Addr.String())
	return Endpoint{Task: id, TaskName: s.Spec.Name + "." + id, Service: s.ID, Network: on.Network, Addrs: []netip.Addr{on.Addr}, Node: node}
}

// IsOutside reports whether the endpoint stands for an outside server.
func (e *Endpoint) IsOutside() bool { return strings.HasPrefix(e.Task, outsidePrefix) }
