package peer

import (
	"net"

	"github.com/shoalnet/shoal/internal/model/distance"
)

// meshed reports whether a connection passes the mesh.
func meshed(c net.Conn) bool { return distance.Meshed(addrOf(c.LocalAddr()), addrOf(c.RemoteAddr())) }

// FitMesh limits TCP's backoff if the connection passes the mesh, so that it goes on within a second after the mesh
// has repaired its way. Dial and Server call it.
func (c *Conn) FitMesh() {
	if !meshed(c) {
		return
	}
	if tls, ok := c.Conn.(interface{ NetConn() net.Conn }); ok {
		if tcp, ok := tls.NetConn().(*net.TCPConn); ok {
			limitBackoff(tcp)
		}
	}
}
