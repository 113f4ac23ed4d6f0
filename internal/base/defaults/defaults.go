// Package defaults holds the defaults of a cluster that both the agent and the command line need.
package defaults

// The ports. 2377 is Docker Swarm's, which its users' firewalls know. 4789 is VXLAN's (RFC 7348, section 5).
const (
	ControlPort  = 2377
	DataPathPort = 4789
)

// The pool of the networks' subnets, and their prefix length. Both are Docker Swarm's.
const (
	Pool       = "10.0.0.0/8"
	SubnetSize = 24
)
