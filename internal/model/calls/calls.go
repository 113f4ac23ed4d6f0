// Package calls declares each call of the API: who may make it, how it is audited, and when it may be retried.
package calls

import (
	"iter"
	"strings"
)

// Call is the declaration of one call.
type Call struct {
	From Callers
	// Body limits the request, in bytes. With 0, only the size of each message is limited.
	Body int64
	// Role is the lowest role that a user needs. If it is empty, no user may make the call. The role deploy may make
	// its calls only for its own stacks, which internal/feature/users/onleader/rights checks.
	Role   string
	Action string // in the audit log
	Traits Traits
}

// Callers says from where a node accepts a call. The zero value is from nowhere.
type Callers uint8

// The callers. All but Joiners include the node's own socket.
const (
	Socket   Callers = iota + 1 // only that socket
	Managers                    // managers, which also pass on the calls of users
	Nodes                       // managers and workers
	Self                        // the node that the request names
	Joiners                     // callers without a certificate, and managers that pass their calls on
)

// Traits is a set of properties of a call.
type Traits uint8

const (
	// Audited calls are always in the audit log. Other calls are there only if they were refused.
	Audited Traits = 1 << iota
	// ClientRetries lets a client send the call again if its agent restarted before the answer.
	ClientRetries
	// NodeRetries lets a node send the call again if the leader's answer was lost.
	NodeRetries
	// Creates makes the forwarding node choose the ID of the new object, so that it can retry without making two.
	Creates
	// Tolerant calls may have fields that the leader doesn't know. Agents make them, and may be newer than the leader.
	// Other calls are refused then, because the leader would ignore a part of a user's command.
	Tolerant
	// Attaches marks the calls about attached containers. A node limits how many of them are open.
	Attaches
	// Solo marks the calls of the services Control and Node that a node also serves while it is in no cluster.
	Solo
)

// Has reports whether the call has a trait.
func (c Call) Has(t Traits) bool { return c.Traits&t != 0 }

const prefix = "/shoal.v1."

// Of returns the call at a path like /shoal.v1.Control/ListNodes. For any other path it returns a call that nobody
// may make.
func Of(path string) Call {
	if c, ok := table[strings.TrimPrefix(path, prefix)]; ok {
		return c
	}
	return Call{Action: "unknown call"}
}

// All yields each call with its path, in no order.
func All() iter.Seq2[string, Call] {
	return func(yield func(string, Call) bool) {
		for name, c := range table {
			if !yield(prefix+name, c) {
				return
			}
		}
	}
}
