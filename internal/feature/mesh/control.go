package mesh

import (
	"net"
	"net/netip"
)

// LinkGreeting are the first bytes of a link. No TLS connection begins with them, so links share the control port.
const LinkGreeting = "Shoal-mesh/1\n"

// Report is what the mesh's process says of itself.
type Report struct {
	Status
	Kernel bool         `json:"kernel,omitempty"` // WireGuard is the kernel's
	MTU    int          `json:"mtu"`              // of the device
	Addrs  []netip.Addr `json:"addrs,omitempty"`  // of the machine that are worth announcing, the default route's first
	Fault  string       `json:"fault,omitempty"`  // what it can't set up in the kernel

	// Overloaded is set if the process has lately dropped packets, because more came than it could handle.
	Overloaded bool `json:"overloaded,omitempty"`

	Diversions []Diversion `json:"diversions,omitempty"`
}

// Process is the agent's connection to the process that carries the mesh. After an error it is of no more use.
type Process interface {
	SetNodes([]Node) error
	// Take gives it an accepted link, of which nothing was read. The caller closes its own copy.
	Take(*net.TCPConn) error
	Report() (Report, error)
	// Close leaves the process running.
	Close() error
}

// Adjustable is a Process that takes new Settings while it runs.
type Adjustable interface{ Set(Settings) error }

// Launcher connects to the process of a node. It starts one, or replaces it, if necessary. It returns when the mesh's
// device has its address.
type Launcher interface {
	Open(Self) (Process, error)
	// Cleanup ends the process, and removes what it has made in the kernel.
	Cleanup() error
}
