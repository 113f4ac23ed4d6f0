package sim

import (
	"context"
	"maps"
	"net"
	"net/netip"
	"syscall"

	"github.com/shoalnet/shoal/internal/backends"
)

// Outside of a simulated cluster, each address of servers accepts connections, and all others refuse them.
var (
	servers = netip.MustParsePrefix("192.0.2.0/24")
	hosts   = map[string][]netip.Addr{
		"db.example.com":   {netip.MustParseAddr("192.0.2.7"), netip.MustParseAddr("192.0.2.8")},
		"self.example.com": {netip.MustParseAddr("127.0.0.1")},
	}
)

// outside is the network beyond the cluster. It sends no packet.
var outside = backends.Network{
	Dial: func(_ context.Context, to netip.AddrPort) (net.Conn, error) {
		if !servers.Contains(to.Addr()) {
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

// translations implements backends.Kernel.
type translations struct{ servers backends.Servers }

func (t *translations) Read() (backends.Table, error) {
	return backends.Table{Exists: len(t.servers) > 0, Servers: t.servers}, nil
}

func (t *translations) Set(want backends.Servers, _ backends.Table) error {
	t.servers = maps.Clone(want)
	return nil
}
