package evidence

import "net/netip"

// scope is a set of ways. Empty fields stand for all clients of the source, and for all replicas.
type scope struct {
	protocol, kind, source, from, destination string
	port                                      uint16
	v6                                        bool
	client                                    netip.Addr
	replica                                   string
}

// clients and replicas say how wide a scope is.
type (
	clients  bool
	replicas bool
)

const (
	allClients, oneClient   clients  = false, true
	allReplicas, oneReplica replicas = false, true
)

// scope returns a scope that has these ends.
func (e Ends) scope(c clients, r replicas) scope {
	s := scope{
		protocol: e.Protocol, kind: e.Kind, source: e.Source, from: e.From, destination: e.Destination,
		port: e.Port(), v6: e.Asked.Addr().Is6(),
	}
	if e.Kind == FromOutside {
		s.source = ""
	}
	if c == oneClient {
		s.client = e.Client
	}
	if r == oneReplica {
		s.replica = e.ServerTask
	}
	return s
}

// scopes returns all scopes that have these ends.
func (e Ends) scopes() []scope {
	return []scope{
		e.scope(allClients, allReplicas), e.scope(allClients, oneReplica),
		e.scope(oneClient, allReplicas), e.scope(oneClient, oneReplica),
	}
}

// successScopes returns the scopes for which a success counts. A node may know less of a failed connection: no published
// port, no sending node, or no service behind the proxy.
func (e Ends) successScopes() []scope {
	noPort := e
	noPort.Asked = netip.AddrPortFrom(e.Asked.Addr(), e.Server.Port())
	noNode := noPort
	noNode.From = UnknownNode
	noService := e
	if e.Kind == FromProxy {
		noService.Destination = anyReplica
	}
	out := e.scopes()
	for _, vague := range []Ends{noPort, noNode, noService} {
		if vague != e {
			out = append(out, vague.scope(allClients, allReplicas), vague.scope(oneClient, allReplicas))
		}
	}
	return out
}
