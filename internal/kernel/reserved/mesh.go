package reserved

import "net/netip"

// Names and numbers of package mesh/process.
const (
	DevMesh   = "shmesh"
	TableMesh = "-mesh"
	ProtoMesh = 87
	// TableMeshFormer and RuleMeshFormer exist only while a cluster moves into the mesh.
	TableMeshFormer = 0x536a0000
	RuleMeshFormer  = 995
)

// MeshLoop and a node's number is the endpoint of that node for the kernel's WireGuard, while it has no direct way.
var MeshLoop = netip.MustParsePrefix("127.85.0.0/16")

// Chains of package mesh/process.
var (
	MeshIn      = Hook{Host, TableMesh, "input", Filter, Input, -20, "accepts the addresses of the mesh only from its device"}
	MeshOut     = Hook{Host, TableMesh, "output", Filter, Output, 0, "drops packets to the mesh that would leave by another device"}
	MeshThrough = Hook{Host, TableMesh, "forward", Filter, Forward, 0, "forwards between the mesh and tasks only"}
	ToKernel    = Hook{Host, TableMesh, "to-kernel", Filter, Input, 300,
		"moves WireGuard's packets from the mesh's port to the kernel's, after firewalls"}
	FromKernel = Hook{Host, TableMesh, "from-kernel", Filter, Output, -400,
		"gives the packets of the kernel's WireGuard the mesh's port, before conntrack"}
)
