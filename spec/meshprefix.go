package spec

import "net/netip"

// MeshPrefix contains the addresses that nodes have in the mesh.
var MeshPrefix = netip.MustParsePrefix("240.85.0.0/16")

// InMesh reports whether a node with this address is in the mesh.
func InMesh(a netip.Addr) bool { return MeshPrefix.Contains(a.Unmap()) }
