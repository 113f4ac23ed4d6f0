package oldtext

import (
	"strings"

	"github.com/shoalnet/shoal/internal/diagnosis/cause"
	"github.com/shoalnet/shoal/spec"
)

var reasonForms = []form{
	{cause.HostFirewall, pattern(`^the host's firewall`)},
	{cause.NoWayBack, pattern(`^host has no route for the answers`)},
	{cause.Policy, pattern(`^no rule allows this connection$`)},
	{cause.NoEgress, pattern(`^the connection can't have its service's egress address$`)},
	{cause.UnusedReplica, pattern(`^the proxy doesn't use this replica$`)},
}

// Reason returns the cause of the end of a packet's way through a node.
func Reason(text string) spec.Cause { return read(text, reasonForms...) }

// StepKind returns the kind of a step of a trace.
func StepKind(text string) string {
	switch {
	case strings.HasPrefix(text, "mark "), strings.HasPrefix(text, "connection mark "):
		return cause.StepMark
	case text == "accepted":
		return cause.StepAccept
	}
	return ""
}

// InNetwork reports whether the place of a step is the namespace of a network.
func InNetwork(where string) bool { return strings.HasPrefix(where, "network ") }
