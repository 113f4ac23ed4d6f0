package evidence

import (
	"net/netip"

	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
)

// The kinds of clients, as the API has them.
const (
	FromTask    = "task"
	FromProxy   = "proxy"
	FromNode    = "node"
	FromOutside = "outside"
)

// Proxy is the name of the proxy as an end of a connection.
const Proxy = "(proxy)"

// UnknownNode stands for the sender of VXLAN from an address that no node has, and of a packet whose arrival wasn't seen.
const UnknownNode = "unknown"

// anyReplica is the destination of a connection of the proxy that hasn't come to its replica's network.
const anyReplica = "(a replica)"

// Ends are the two ends of a connection. See shoalv1.SeenEnds.
type Ends struct {
	Protocol, Network, Kind string
	Client                  netip.Addr
	ClientTask, From        string
	Asked, Server           netip.AddrPort
	ServerTask, Service     string
	Source, Destination     string
	Replica                 string // the name of ServerTask
}

// Wire returns the ends as the API has them.
func (e Ends) Wire() *shoalv1.SeenEnds {
	return &shoalv1.SeenEnds{
		Protocol: e.Protocol, Network: e.Network, Kind: e.Kind, Client: e.Client.String(), ClientTask: e.ClientTask, From: e.From,
		Asked: e.Asked.Addr().String(), AskedPort: uint32(e.Asked.Port()), Server: e.Server.Addr().String(), Port: uint32(e.Server.Port()),
		ServerTask: e.ServerTask, Service: e.Service, Source: e.Source, Destination: e.Destination,
	}
}

// Port returns the port as the client's user knows it, or 0.
func (e Ends) Port() uint16 {
	switch {
	case e.Destination == anyReplica:
		return 0
	case e.Kind == FromProxy:
		return e.Server.Port()
	}
	return e.Asked.Port()
}

// hasKnownServer reports whether the server is a service or a task of the cluster.
func (e Ends) hasKnownServer() bool { return e.Service != "" || e.ServerTask != "" }

// isDirectFromOutside reports whether the client is outside of the cluster, and has called this node.
func (e Ends) isDirectFromOutside() bool { return e.Kind == FromOutside && e.From == "" }

// endsInHost reports whether the socket of one side is in the host's namespace.
func (e Ends) endsInHost(s side) bool {
	if s == server {
		return e.Destination == Proxy
	}
	return e.From == "" && (e.Kind == FromProxy || e.Kind == FromNode)
}
