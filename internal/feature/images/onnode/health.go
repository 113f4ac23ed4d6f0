// Package onnode looks after a node's images. It tells the managers which ones the node has, removes unused ones,
// and reads images from other nodes.
package onnode

import (
	"context"
	"path/filepath"

	"github.com/shoalnet/shoal/internal/node/doctor"
	"github.com/shoalnet/shoal/internal/runtime"
)

// NoContainers is the message of an agent that was started without containers.
const NoContainers = "this agent was started without containers (--containerd '')"

// Health reports whether tasks from images can run here, and says by what, or why not. store may be nil.
func Health(ctx context.Context, store runtime.Images) (bool, string) {
	if store == nil {
		return false, NoContainers
	}
	v, err := store.Health(ctx)
	if err != nil {
		return false, err.Error()
	}
	return true, v
}

// Check reports whether the node can run containers.
func Check(store runtime.Images) doctor.Check {
	return func(ctx context.Context, _ *doctor.Node, r *doctor.Report) {
		switch ok, what := Health(ctx, store); {
		case ok:
			r.Add("containers", seesFiles(ctx, store, what))
		case store == nil:
			r.Add("containers", doctor.OK("this node runs host tasks only, because --containerd is empty"))
		default:
			r.Add("containers", doctor.Warn("containerd does not respond, so this node starts no new containers: "+what, "run 'systemctl start containerd', or install containerd and runc"))
		}
	}
}

// seesFiles checks a store that responds, and has this version.
func seesFiles(ctx context.Context, store runtime.Images, version string) doctor.Finding {
	dir := ""
	if s, ok := store.(interface{ UnseenFiles(context.Context) string }); ok {
		dir = s.UnseenFiles(ctx)
	}
	if dir == "" {
		return doctor.OK(version)
	}
	return doctor.Error("containers can't start, because the agent doesn't see containerd's files in "+dir,
		"mount "+filepath.Dir(dir)+" at the same path in the agent's container")
}
