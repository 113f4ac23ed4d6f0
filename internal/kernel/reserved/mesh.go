package reserved

import (
	"net/netip"

	"github.com/shoalnet/shoal/spec"
)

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

// MeshTasks has the addresses from which tasks send into the mesh, one for each node. No device has them.
var MeshTasks = netip.MustParsePrefix("240.85.64.0/18")

// MeshTasksOf returns the address of a node's tasks, by its number.
func MeshTasksOf(number int) netip.Addr { return spec.MeshAddr(1<<(32-MeshTasks.Bits()) + number) }

// Chains of package mesh/process.
var (
	MeshIn = Hook{Host, TableMesh, "input", Filter, Input, -20,
		"accepts the addresses of the mesh only from its device, and keeps other nodes' tasks from the host's programs"}
	MeshSource  = Hook{Host, TableMesh, "tasks", NAT, Postrouting, 90, "gives tasks their node's address for tasks in the mesh"}
	MeshOut     = Hook{Host, TableMesh, "output", Filter, Output, 0, "drops packets of the mesh that would leave by another device"}
	MeshThrough = Hook{Host, TableMesh, "forward", Filter, Forward, 0, "forwards between the mesh and tasks only"}
	ToKernel    = Hook{Host, TableMesh, "to-kernel", Filter, Input, 300,
		"moves WireGuard's packets from the mesh's port to the kernel's, after firewalls"}
	FromKernel = Hook{Host, TableMesh, "from-kernel", Filter, Output, -400,
		"gives the packets of the kernel's WireGuard the mesh's port, before conntrack"}
)
