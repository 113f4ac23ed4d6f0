package api

import (
	"net"
	"net/netip"
	"strconv"

	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/spec"
)

// MeshNode is m on the wire. It returns nil for nil.
func MeshNode(m *spec.MeshNode) *shoalv1.MeshNode {
	if m == nil {
		return nil
	}
	return &shoalv1.MeshNode{Key: m.Key, Endpoints: texts(m.Endpoints), Relay: m.Relay}
}

// ToMeshNode is the inverse of MeshNode. It leaves out endpoints that are no address with a port.
func ToMeshNode(m *shoalv1.MeshNode) *spec.MeshNode {
	if m == nil {
		return nil
	}
	out := &spec.MeshNode{Key: m.GetKey(), Relay: m.GetRelay()}
	for _, text := range m.GetEndpoints() {
		if a, err := netip.ParseAddrPort(text); err == nil {
			out.Endpoints = append(out.Endpoints, a)
		}
	}
	return out
}

// OuterAddr returns the address and control port at which machines outside of the cluster reach a node.
func OuterAddr(n *shoalv1.NodeInfo) string {
	if a, err := netip.ParseAddr(n.GetAddr()); err == nil && spec.InMesh(a) && len(n.GetMesh().GetEndpoints()) > 0 {
		return n.GetMesh().GetEndpoints()[0]
	}
	return net.JoinHostPort(n.GetAddr(), strconv.Itoa(int(n.GetControlPort())))
}
