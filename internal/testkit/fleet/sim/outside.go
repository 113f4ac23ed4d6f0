package sim

import (
	"context"
	"maps"
	"net"
	"net/netip"
	"syscall"

	"github.com/shoalnet/shoal/internal/plane/backends"
)

// Outside of a simulated cluster, each address of servers accepts connections, and all others refuse them.
var (
	servers = netip.MustParsePrefix("192.0.2.0/24")
	hosts   = map[string][]netip.Addr{
		"db.example.com":   {netip.MustParseAddr("192.0.2.7"), netip.MustParseAddr("192.0.2.8")},
		"self.example.com": {netip.MustParseAddr("127.0.0.1")},
	}
)

// Serve starts or stops a further server outside of the cluster.
func (s *Switch) Serve(at netip.AddrPort, on bool) {
	if on {
		s.servers.Store(at, nil)
	} else {
		s.servers.Delete(at)
	}
}

// outside returns the network beyond the cluster. It sends no packet.
func (m *Machine) outside() backends.Network {
	accepts := func(to netip.AddrPort) (ok bool) {
		if m.Switch != nil {
			_, ok = m.Switch.servers.Load(to)
		}
		return ok || servers.Contains(to.Addr())
	}
	return backends.Network{
		Dial: func(_ context.Context, to netip.AddrPort) (net.Conn, error) {
			if !accepts(to) {
				return nil, syscall.ECONNREFUSED
			}
			client, server := net.Pipe()
			return client, server.Close()
		},
		Lookup: func(_ context.Context, host string) ([]netip.Addr, error) {
			if hosts[host] == nil {
				return nil, &net.DNSError{Name: host, Err: "no such host", IsNotFound: true}
			}
			return hosts[host], nil
		},
	}
}

// translations implements backends.Kernel.
type translations struct{ servers backends.Servers }

func (t *translations) Read() (backends.Table, error) {
	return backends.Table{Exists: len(t.servers) > 0, Servers: t.servers}, nil
}

func (t *translations) Set(want backends.Servers, _ backends.Table) error {
	t.servers = maps.Clone(want)
	return nil
}
