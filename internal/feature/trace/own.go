package trace

import (
	"context"
	"net/netip"

	"github.com/shoalnet/shoal/spec"
)

// Wire is an address of a task that owns its network namespace. The task may have changed anything
// there, and Shoal doesn't repair that.
type Wire struct {
	Task, Network Place
	Addr, Gateway netip.Addr
	Subnets       []netip.Prefix // of the network
	Internal      bool           // the network has no way out
	Replica       bool           // a virtual IP or a service's name leads to the task
	Ports         []spec.Port    // published ports that lead to it
}

// Damage is what a task has done to its own network.
type Damage struct {
	Task Place
	Text string // what doesn't work, and why; without the task as its subject
	Hint string
	Harm Harm
}

// Harm tells how bad a Damage is.
type Harm int

// Harms.
const (
	Restricted  Harm = iota // as a firewall may be meant to
	Impaired                // names, the way out or a published port don't work
	Unreachable             // its name leads to nothing
)

// Examiner is a Walker that looks into the namespaces that tasks own.
type Examiner interface {
	// Examine looks for damage of at least some harm to the Wires of a node. client is an address from
	// which published ports are used.
	Examine(ctx context.Context, n Node, client netip.Addr, least Harm) ([]Damage, error)
	// Forwards reports whether a namespace's rules give incoming connections another destination.
	Forwards(netns string) bool
}
