package spec

import (
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"maps"
	"slices"
)

// In Docker, containers and bridge networks belong to one engine. This file has the values that make each node such an engine.

// Where a manager's Docker socket looks for a container's name. ScopeCluster occurs only in stored data, without effect.
const (
	ScopeCluster = "cluster" // on its own node, and then on the others
	ScopeNode    = "node"    // on its own node only
)

// ValidateContainerScope checks a value of [ScopeCluster] or [ScopeNode].
func ValidateContainerScope(scope string) error {
	if scope != ScopeCluster && scope != ScopeNode {
		return fmt.Errorf("container scope %q: use %s or %s", scope, ScopeNode, ScopeCluster)
	}
	return nil
}

// RemotePrefix and its Action are the action of a [RemoteChange]'s events.
const RemotePrefix = "remote-"

// RemoteChange is a call at one node's Docker socket that has changed a container of another node.
type RemoteChange struct {
	Task    string `json:"task,omitempty" level:"24"` // ID
	Name    string `json:"name,omitempty" level:"24"`
	Action  string `json:"action,omitempty" level:"24"` // like stop or remove
	Node    string `json:"node,omitempty" level:"24"`   // name of the container's node
	From    string `json:"from,omitempty" level:"24"`   // name of the node of the call
	Replica bool   `json:"replica,omitempty" level:"24"`
	At      int64  `json:"at,omitempty" level:"24"` // Unix milliseconds, the leader's clock
}

// AskedNetwork is what a client of Docker's API or a stack file has asked for, where Shoal does otherwise. Docker's API
// shows it, because tools replace a network that differs from their request.
type AskedNetwork struct {
	// Attachable: workers may put containers on it.
	Attachable bool              `json:"attachable,omitempty" level:"24"`
	Options    map[string]string `json:"options,omitempty" level:"24"` // also those without effect
	// BareSubnets are the subnets of a bridge that were given without a gateway.
	BareSubnets []string `json:"bare_subnets,omitempty" level:"28"`
}

// Clone returns a deep copy; nil of nil.
func (a *AskedNetwork) Clone() *AskedNetwork {
	if a == nil {
		return nil
	}
	return &AskedNetwork{a.Attachable, maps.Clone(a.Options), slices.Clone(a.BareSubnets)}
}

// NameRank orders the tasks that have one name: the name means the one with the highest rank. ofNode is set for a
// container of Docker's API.
func NameRank(ofNode, byWorker bool) int {
	switch {
	case byWorker:
		return 0
	case ofNode:
		return 1
	}
	return 2
}

// longIDLen is the length of Docker's IDs.
const longIDLen = 64

// LongID returns a task's ID in the form of Docker's. A container finds it in /proc/self/mountinfo.
func LongID(id string) string {
	sum := sha256.Sum256([]byte(id))
	return hex.EncodeToString(append([]byte(id), sum[:]...))[:longIDLen]
}

// ShortID is the inverse of LongID. It returns other texts unchanged.
func ShortID(ref string) string {
	if len(ref) == longIDLen {
		if id, err := hex.DecodeString(ref[:2*IDLen]); err == nil && LongID(string(id)) == ref {
			return string(id)
		}
	}
	return ref
}
