package runtime

import (
	"context"
	"io"
	"net"
	"path/filepath"
	"slices"

	"github.com/shoalnet/shoal/spec"
)

// Pauser freezes tasks. [Runtime] may have it.
type Pauser interface {
	// Pause freezes all processes of a running task, or has them go on. A signal and Stop
	// have them go on, too.
	Pause(ctx context.Context, id string, freeze bool) error
	// Paused tells whether a task is frozen.
	Paused(id string) bool
}

// Limiter changes the limits of running tasks. [Runtime] and [Executor] may have it.
type Limiter interface {
	Limit(ctx context.Context, id string, r spec.Resources) error
}

// ChangeKind tells how a file differs from the image's. The numbers are Docker's.
type ChangeKind int

// Kinds.
const (
	Modified ChangeKind = iota
	Added
	Deleted
)

// Change is a file of a container that is not as in its image.
type Change struct {
	Path string // from the container's root
	Kind ChangeKind
}

// CommitSpec is what an image is made of besides a container's files.
type CommitSpec struct {
	Image   string // name; empty: its digest is its only name
	Config  []byte // JSON: the image's Config, as Docker and OCI have it; empty: that of the container's image
	Author  string
	Comment string
}

// Committer handles the files that containers have of their own: those of the image, as they
// are now, without what is mounted. [Runtime] may have it. ErrNotFound: they are not kept.
type Committer interface {
	Changes(ctx context.Context, id string) ([]Change, error)
	// Export writes them as an archive (tar).
	Export(ctx context.Context, id string, to io.Writer) error
	// Commit makes an image of them, and returns its digest.
	Commit(ctx context.Context, id string, s CommitSpec) (digest string, err error)
}

// Rooted are the files of containers for a [Committer]. [Executor] may have it.
type Rooted interface {
	Changes(ctx context.Context, id string) ([]Change, error)
	// Root has do read them in a directory.
	Root(ctx context.Context, id string, do func(root string) error) error
	Commit(ctx context.Context, id string, s CommitSpec) (digest string, err error)
}

// Maker makes the files and volumes of a container before its first start. [Runtime] may have it.
type Maker interface {
	// Make leaves a task that has ended without having run, with the error spec.NeverStarted.
	Make(ctx context.Context, t Task) error
}

// BoxMaker is the part of a [Maker] that an [Executor] does. Start goes on with these files.
type BoxMaker interface {
	Make(ctx context.Context, b Box) error
}

// Sizer measures the files that a container has beyond its image's. [Runtime] and [Executor] may have it.
type Sizer interface {
	Size(ctx context.Context, id string) (bytes int64, err error)
}

// DockerSocket is the name of the socket of Docker's API in a box's directory.
const DockerSocket = "docker.sock"

// DockerServer has sockets of Docker's API for tasks. [Runtime] may have it.
type DockerServer interface {
	// DockerSocket returns a duplicate of the socket that a task has by Task.Docker, and its
	// path. The socket is there for as long as the task: clients that connect while no agent
	// runs wait for the next. Nil: the task has none.
	DockerSocket(ctx context.Context, id string) (net.Listener, string, error)
}

// Mounts are those that the user wants, from where they are to come.
func (b Box) Mounts() []spec.Mount {
	out := slices.Clone(b.Spec.Mounts)
	for i, m := range out {
		if m.Type == spec.MountBind && slices.Contains(b.Docker, m.Source) || b.Spec.API != "" && m.OfDockerSocket() {
			out[i].Source = filepath.Join(b.Dir, DockerSocket)
		}
	}
	if b.Spec.API != "" && !slices.ContainsFunc(out, func(m spec.Mount) bool {
		return m.OfDockerSocket() || m.At(spec.DockerSocketPath)
	}) {
		out = append(out,
			spec.Mount{Type: spec.MountBind, Source: filepath.Join(b.Dir, DockerSocket), Target: spec.DockerSocketPath})
	}
	return out
}
