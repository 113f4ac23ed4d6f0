package runner

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"slices"

	"github.com/shoalnet/shoal/internal/api/access"
	"github.com/shoalnet/shoal/internal/node/listen"
	"github.com/shoalnet/shoal/internal/runtime"
	"github.com/shoalnet/shoal/spec"
)

// usualDocker is where stack files and commands look for Docker's socket.
var usualDocker = []string{"/var/run/docker.sock", "/run/docker.sock"}

// dockerSources are the sources of a task's bind mounts that stand for Docker's API: the
// agent's socket for it, own, and the usual ones where no Docker has its own.
func dockerSources(ms []spec.Mount, own string, usual []string) (out []string) {
	if own == "" {
		return nil
	}
	ours, _ := os.Stat(own)
	for _, m := range ms {
		if m.Type != spec.MountBind {
			continue
		}
		src := filepath.Clean(m.Source)
		is, err := os.Stat(src)
		if src == own || err == nil && ours != nil && os.SameFile(is, ours) || slices.Contains(usual, src) && errors.Is(err, os.ErrNotExist) {
			out = append(out, m.Source)
		}
	}
	return out
}

// serveDocker answers Docker's clients in a task at the socket that its shim holds, until the
// task is released: it stays the same one when the agent is started again.
func (r *runner) serveDocker(ctx context.Context, t spec.Task) error {
	d, ok := r.rt.(runtime.DockerServer)
	h := r.cfg.Docker
	if t.Spec.API != "" {
		if h = nil; r.cfg.ReadOnlyDocker != nil {
			h = r.cfg.ReadOnlyDocker(t)
		}
	}
	if !ok || h == nil {
		return nil
	}
	ln, path, err := d.DockerSocket(ctx, r.id)
	if err != nil || ln == nil {
		return err
	}
	if err = listen.GiveToGroup(path, r.cfg.DockerGroup); err == nil && t.Spec.API != "" {
		err = os.Chmod(path, 0o666) // for any user of the container
	}
	if err != nil {
		ln.Close()
		return err
	}
	dctx, cancel := context.WithCancel(r.ctx)
	r.stopDocker = cancel
	dctx = access.Attribute(dctx, access.Actor{Name: "task:" + t.Name, Via: access.ViaDocker})
	listen.ServeDocker(dctx, &r.wg, ln, h, r.log.With("task", r.name()))
	return nil
}
