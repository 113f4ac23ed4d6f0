package container

import (
	"context"
	"errors"
	"io/fs"
	"os"
)

// UnseenFiles returns the directory in which containerd keeps containers' files, if this process doesn't see it. That
// happens to an agent in a container that has only containerd's socket.
func (e *Executor) UnseenFiles(ctx context.Context) (dir string) {
	dir = e.ImageDir(ctx)
	if _, err := os.Stat(dir); !errors.Is(err, fs.ErrNotExist) {
		return ""
	}
	return dir
}

// ImageDir returns the directory in which containerd unpacks images, or "" if containerd doesn't say.
func (e *Executor) ImageDir(ctx context.Context) string {
	ctx, cancel := context.WithTimeout(ctx, dialTimeout)
	defer cancel()
	c, ctx, err := e.conn(ctx)
	if err != nil {
		return ""
	}
	found, err := c.IntrospectionService().Plugins(ctx, `type=="io.containerd.snapshotter.v1",id=="`+e.cfg.Snapshotter+`"`)
	if err != nil || len(found.GetPlugins()) == 0 {
		return ""
	}
	return found.GetPlugins()[0].GetExports()["root"]
}
