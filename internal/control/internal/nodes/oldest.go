package nodes

import (
	"cmp"
	"fmt"

	"connectrpc.com/connect"

	"github.com/shoalnet/shoal/internal/base/levels"
	"github.com/shoalnet/shoal/internal/leader"
	"github.com/shoalnet/shoal/spec"
)

// Bounds of what a node says of its build.
const (
	MaxLevel = 1 << 20
	MaxBuild = 128 // bytes
)

// WithBuild returns a node with the level and version of its report, or of its request to join. It refuses a node that
// is older than the release before this one. Without its reports that node counts as down, so its replicas are replaced.
func WithBuild(n spec.Node, level int32, build string) (spec.Node, error) {
	n.Level, n.Build = int(min(max(level, 0), MaxLevel)), leader.Clip(build, MaxBuild)
	if n.Level < levels.Lowest {
		return n, connect.NewError(connect.CodeFailedPrecondition, leader.TooEarly(fmt.Errorf("node %s %s", n.Name, tooOld(n))))
	}
	return n, nil
}

// tooOld says why a node is refused, without a subject.
func tooOld(n spec.Node) string {
	version := cmp.Or(n.Build, "unknown")
	return fmt.Sprintf("is too old for this cluster: it runs version %s, and the managers need %s or newer: upgrade Shoal there",
		version, levels.LowestVersion)
}

// noteRefusal remembers for the list of nodes whether a node's last report was refused for its version.
func (s *Nodes) noteRefusal(n spec.Node) {
	if n.Level < levels.Lowest {
		s.refused.Store(n.ID, tooOld(n))
	} else {
		s.refused.Delete(n.ID)
	}
}

// refusal returns why a node's last report was refused, or "".
func (s *Nodes) refusal(id string) string {
	if why, ok := s.refused.Load(id); ok {
		return fmt.Sprint("it ", why)
	}
	return ""
}
