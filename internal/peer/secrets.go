package peer

import (
	"crypto/tls"
	"net"
)

// ProtoESP is the protocol of connections whose TLS session gives two nodes their keys for ESP.
const ProtoESP = "shoal-esp"

// ForESP returns the connections of ProtoESP that [Peer.Listen] accepts. They are of type *Conn, and from nodes.
func (p *Peer) ForESP() <-chan net.Conn { return p.esp }

// Secret derives bytes from the connection's TLS session (RFC 8446, section 7.5). Both ends get the same for a label,
// and no other connection does.
func (c *Conn) Secret(label string, length int) ([]byte, error) {
	state := c.session.ConnectionState()
	return state.ExportKeyingMaterial(label, nil, length)
}

// onlyNodes reports whether a connection's protocol is for members of the cluster alone.
func onlyNodes(cs tls.ConnectionState) bool {
	return cs.NegotiatedProtocol == ProtoRaft || cs.NegotiatedProtocol == ProtoESP
}
