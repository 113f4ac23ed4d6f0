package stack

import (
	"context"
	"path"
	"slices"
	"strings"

	"github.com/compose-spec/compose-go/v2/types"

	"github.com/shoalnet/shoal/spec"
)

// The files of a Compose project can constrain one of the services that share a volume or a directory. The others must
// run on the same node, so they get the same constraints. The managers then keep all of them with the data.

// anchor is a service whose constraints also apply to the services that share its data.
type anchor struct {
	key         string // its name in the files
	constraints []string
}

// anchorOf returns the nearest service with constraints that shares data with s, directly or through other services.
// It returns nil if there is none.
func (f *File) anchorOf(s types.ServiceConfig) *anchor {
	seen := map[string]bool{s.Name: true}
	for queue := []types.ServiceConfig{s}; len(queue) > 0; queue = queue[1:] {
		for _, key := range f.Project.ServiceNames() {
			other := f.Project.Services[key]
			if seen[key] || isGlobal(other) || !f.shareData(queue[0], other) {
				continue
			}
			if constraints := constraintsOf(other); len(constraints) > 0 {
				return &anchor{key, constraints}
			}
			seen[key] = true
			queue = append(queue, other)
		}
	}
	return nil
}

// shareData reports whether two services need the same volume or directory of one node.
func (f *File) shareData(a, b types.ServiceConfig) bool {
	for _, m := range a.Volumes {
		for _, other := range b.Volumes {
			same := m.Type == other.Type && m.Source == other.Source
			if same && f.isNodeData(m, !m.ReadOnly || !other.ReadOnly) {
				return true
			}
		}
	}
	return false
}

// isNodeData reports whether a mount has data that exists on only one node. A directory counts only if it is written.
func (f *File) isNodeData(m types.ServiceVolumeConfig, written bool) bool {
	if m.Type == spec.MountBind {
		return written && !sharedPath.MatchString(path.Clean(m.Source))
	}
	v := f.Project.Volumes[m.Source]
	if m.Type != spec.MountVolume || m.Source == "" || strings.Contains(v.Name, "{{") {
		return false
	}
	return spec.VolumeBind(v.DriverOpts) || isPlainVolume(v)
}

// joinsAnchor reports whether a service gets the constraints of its anchor. node is where the service runs, or "".
func (p *Plan) joinsAnchor(ctx context.Context, v Service, node string, now cluster) (bool, error) {
	switch {
	case v.anchor == nil:
		return false, nil
	case node == "":
		return true, nil
	case now.nodes[node] != nil && allows(v.anchor.constraints, now.nodes[node]):
		// Other constraints would replace its tasks, so a service that is bound to a suitable node stays so.
		return !slices.Equal(now.services[v.Spec.Name].GetSpec().GetConstraints(), onlyOn(node)), nil
	}
	// The service moves with an anchor that leaves its node. If the two run apart, it stays with its own copy of the data.
	anchorNode, err := p.nodeOf(ctx, now.services[p.objects.file.serviceName(p.objects.Stack, v.anchor.key)], now)
	return anchorNode == node, err
}
