package writers

import (
	"context"
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/moby/sys/mountinfo"

	"github.com/shoalnet/shoal/api"
	"github.com/shoalnet/shoal/internal/diagnosis/advice"
	"github.com/shoalnet/shoal/internal/node/doctor"
	"github.com/shoalnet/shoal/runtime/volume"
	"github.com/shoalnet/shoal/spec"
)

// sharedTypes are the file systems that several machines mount at once, as mount(8) names them.
var sharedTypes = strings.Fields(`nfs nfs4 cifs smb3 smbfs ceph glusterfs lustre gfs2 ocfs2 beegfs gpfs afs 9p virtiofs
	moosefs fuse.ceph fuse.ceph-fuse fuse.glusterfs fuse.sshfs fuse.juicefs fuse.mfs fuse.moosefs fuse.lizardfs
	fuse.seaweedfs fuse.s3fs fuse.rclone`)

// linkPatience bounds the search for where paths lead. It can hang on a file server that is down.
const linkPatience = time.Second

// Advice finds the services that should be single writers.
type Advice struct {
	Volumes *volume.Store // may be nil
	// Mounts returns the node's mounts, oldest first. nil: those of this process.
	Mounts func() ([]*mountinfo.Info, error)
}

// Check warns of each single replica that writes to a shared file system, and is no single writer. It goes by this
// node's mounts and volumes, wherever the replica runs.
func (a Advice) Check(ctx context.Context, n *doctor.Node, r *doctor.Report) {
	services := slices.DeleteFunc(servicesOf(n), func(s spec.ServiceSpec) bool {
		overlaps := s.UpdatePolicy().Order == spec.StartFirst // its user has said that two may write
		return s.Replicas != 1 || s.Task.SingleWriter || !s.Task.WritesNode() || overlaps
	})
	if len(services) == 0 {
		return
	}
	if a.Mounts == nil {
		a.Mounts = func() ([]*mountinfo.Info, error) { return mountinfo.GetMounts(nil) }
	}
	mounts, _ := a.Mounts() // without them, the volumes still say something
	ctx, cancel := context.WithTimeout(ctx, linkPatience)
	defer cancel()
	for _, s := range services {
		for _, m := range s.Task.Mounts {
			if kind := a.shared(ctx, m, mounts); kind != "" {
				r.Add("writers", doctor.Warn(
					fmt.Sprintf("service %s writes to %s (%s): if its node is cut off, the replica runs on "+
						"beside its replacement, and both write to these files", s.Name, m.Source, kind),
					fmt.Sprintf("run %s, or set deploy.x-shoal.single-writer in its "+
						"stack file; the replica then stops while its node can't reach the managers", advice.SingleWriter.For(s.Name))))
				break
			}
		}
	}
}

// servicesOf returns all services on a manager, and otherwise those that have a task on this node.
func servicesOf(n *doctor.Node) (out []spec.ServiceSpec) {
	if c := n.Cluster(); c.HasAll {
		for _, in := range c.Services {
			if s, err := api.ToService(in); err == nil {
				out = append(out, s.Spec)
			}
		}
	} else if a := n.Assignment(); a != nil {
		for _, s := range a.AllServices().All() {
			if slices.ContainsFunc(a.Tasks, func(t spec.Task) bool { return t.Service == s.ID && t.Live() }) {
				out = append(out, s.Spec)
			}
		}
	}
	return out
}

// shared returns the kind of shared storage that a mount writes to, or "".
func (a Advice) shared(ctx context.Context, m spec.Mount, mounts []*mountinfo.Info) string {
	if !(spec.Container{Mounts: []spec.Mount{m}}).WritesNode() {
		return ""
	}
	if m.Type == spec.MountBind {
		path, _, _ := strings.Cut(m.Source, "{{")
		return sharedAt(ctx, path, mounts)
	}
	driver, options := m.Driver, m.DriverOpts
	if a.Volumes != nil {
		if v, err := a.Volumes.Get(m.Source); err == nil && (v.Plugin != "" || len(v.Options) > 0) {
			driver, options = v.Plugin, v.Options
		}
	}
	switch o := strings.Split(options["o"], ","); {
	case driver != "" && driver != "local":
		return "volume plugin " + driver
	case slices.Contains(o, "bind") || slices.Contains(o, "rbind"):
		return sharedAt(ctx, options["device"], mounts)
	case slices.Contains(sharedTypes, options["type"]):
		return options["type"]
	}
	return ""
}

// sharedAt returns the type of the file system that has a path, if that is shared.
func sharedAt(ctx context.Context, path string, mounts []*mountinfo.Info) string {
	if kind := typeAt(path, mounts); kind != "" || ctx.Err() != nil {
		return kind
	}
	resolved := make(chan string, 1)
	go func() { // ends when the file system answers
		target, _ := filepath.EvalSymlinks(path)
		resolved <- target
	}()
	select {
	case target := <-resolved:
		return typeAt(target, mounts)
	case <-ctx.Done():
		return ""
	}
}

// typeAt is sharedAt for a path without symbolic links.
func typeAt(path string, mounts []*mountinfo.Info) string {
	kind, depth := "", 0
	for _, m := range mounts {
		point := strings.TrimSuffix(m.Mountpoint, "/") + "/"
		if len(point) >= depth && strings.HasPrefix(filepath.Clean(path)+"/", point) {
			kind, depth = m.FSType, len(point)
		}
	}
	if !slices.Contains(sharedTypes, kind) {
		return ""
	}
	return kind
}
