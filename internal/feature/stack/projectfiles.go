package stack

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/moby/moby/api/types/mount"

	"github.com/shoalnet/shoal/api"
	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/spec"
)

// The source of a bind mount is a path of the node, but people also write the paths of the machine that has the stack's files. A
// node must not put an empty directory in place of such a file. So a plan sends the file as a config, or refuses the mount.

// localMount is a bind mount whose source exists on this machine, and has content.
type localMount struct {
	mount.Mount
	info    os.FileInfo
	project bool // the source belongs to the stack's files
	shipped bool // it belongs to them, and no service changes it
	running *spec.Mount
}

// sendProjectFiles replaces the plan's objects by a copy in which the project's files travel as configs. A service keeps a
// mount that it has, because somebody may edit or renew its files on the node.
func (p *Plan) sendProjectFiles(now cluster) {
	if p.objects.file == nil {
		return
	}
	o := *p.objects
	o.Services, o.Blobs = slices.Clone(o.Services), slices.Clone(o.Blobs)
	p.objects = &o
	for i := range o.Services {
		v := &o.Services[i]
		c := *v.Spec.TaskTemplate.ContainerSpec
		mounts := c.Mounts
		c.Mounts, c.Configs, c.Secrets = nil, slices.Clone(c.Configs), slices.Clone(c.Secrets)
		v.Spec.TaskTemplate.ContainerSpec = &c
		var sent []string
		for _, m := range mounts {
			local := o.file.localMount(m, v.deployed(now.services[v.Spec.Name]))
			if local != nil && local.running == nil && o.send(&c, local, mounts) {
				sent = append(sent, m.Source)
			} else {
				c.Mounts = append(c.Mounts, m)
			}
		}
		if len(sent) > 0 {
			v.tie = o.file.tie(o.file.Project.Services[v.key], sent)
		}
	}
}

// fitLocalMounts sees to it that no other local file becomes an empty directory.
func (p *Plan) fitLocalMounts(ctx context.Context, now cluster) error {
	o := p.objects
	if o.file == nil {
		return nil
	}
	var errs []error
	for i := range o.Services {
		v := &o.Services[i]
		c, is := v.Spec.TaskTemplate.ContainerSpec, v.deployed(now.services[v.Spec.Name])
		mounts := c.Mounts
		c.Mounts = nil
		for _, m := range mounts {
			if local := o.file.localMount(m, is); local == nil {
				c.Mounts = append(c.Mounts, m)
			} else if err := p.fitLocalMount(ctx, v, local, mounts); err != nil {
				errs = append(errs, v.located(err))
			}
		}
	}
	return joined(errs...)
}

// localMount returns nil for a mount that isn't one. is may be nil.
func (f *File) localMount(m mount.Mount, is *shoalv1.Service) *localMount {
	dir := f.Project.WorkingDir + string(filepath.Separator)
	out := &localMount{Mount: m, project: f.read.Relative[m.Source] || strings.HasPrefix(m.Source, dir)}
	if m.Type != mount.TypeBind || !out.project && !out.creates() {
		return nil
	}
	var err error
	out.info, err = os.Stat(m.Source)
	if err != nil || !hasContent(m.Source, out.info) {
		return nil
	}
	out.shipped = out.project && !f.changes(m.Source)
	for _, had := range api.ToContainer(is.GetSpec().GetTask().GetContainer()).Mounts {
		if had.Source == m.Source && had.At(m.Target) {
			out.running = &had
		}
	}
	return out
}

func (m *localMount) creates() bool { return m.BindOptions != nil && m.BindOptions.CreateMountpoint }

// placeholders are the files that only keep an empty directory in a repository.
var placeholders = []string{".gitkeep", ".gitignore", ".keep", ".empty", ".DS_Store"}

// hasContent reports whether a path is a regular file, or a directory that isn't empty.
func hasContent(path string, info os.FileInfo) bool {
	if !info.IsDir() {
		return info.Mode().IsRegular()
	}
	dir, err := os.Open(path)
	if err != nil { // as with the directory of a database
		return true
	}
	defer dir.Close()
	names, _ := dir.Readdirnames(len(placeholders) + 1) // an empty directory gives an error
	return slices.ContainsFunc(names, func(name string) bool { return !slices.Contains(placeholders, name) })
}

// changes reports whether a service can write to a path.
func (f *File) changes(source string) bool {
	for _, s := range f.Project.Services {
		for _, m := range s.Volumes {
			if m.Type == spec.MountBind && !m.ReadOnly && strings.HasPrefix(source+"/", m.Source+"/") {
				return true
			}
		}
	}
	return false
}

// suits reports whether a node that has something of a kind at the source can serve the mount.
func (m *localMount) suits(kind string) bool {
	switch {
	case !m.info.IsDir():
		return kind == api.PathFile || kind == api.PathOther
	case m.shipped:
		return kind == api.PathDirectory
	}
	return kind != api.PathMissing
}

// fitLocalMount gives a service a mount, or a config in its place.
func (p *Plan) fitLocalMount(ctx context.Context, v *Service, m *localMount, all []mount.Mount) error {
	constraints := v.Spec.TaskTemplate.Placement.Constraints
	if home, ok := p.homes[v.Spec.Name]; ok {
		constraints = home.constraints
	}
	nodes := p.disks.survey(ctx, constraints, m.Source, m.suits)
	global := v.Spec.Mode.Global != nil || v.Spec.Mode.GlobalJob != nil
	globalLacks := global && m.shipped && len(nodes.lack) > 0
	missed := nodes.nowhere() || globalLacks
	if missed && p.objects.send(v.Spec.TaskTemplate.ContainerSpec, m, all) {
		return nil
	}
	ownData := m.running != nil && m.info.IsDir() && !m.shipped
	if missed && !ownData {
		return m.missing(nodes.lack)
	}
	if m.creates() && !m.mayCreate(global) {
		options := *m.BindOptions
		options.CreateMountpoint, m.BindOptions = false, &options
	}
	c := v.Spec.TaskTemplate.ContainerSpec
	c.Mounts = append(c.Mounts, m.Mount)
	return nil
}

// mayCreate reports whether a node that the plan hasn't asked may create the source.
func (m *localMount) mayCreate(global bool) bool {
	switch {
	case !m.project:
		return true
	case !m.info.IsDir():
		return false
	case m.running != nil: // it may have got its content from the service
		return m.running.CreateSrc
	}
	return global && !m.shipped
}

// missing returns the error for a source that some nodes lack.
func (m *localMount) missing(nodes []string) error {
	how := fmt.Sprintf("copy it there, or build it into the image: a deploy sends a directory only with up to %d files of %d MiB together, "+
		"which all may read, and no other mount inside it", maxSentFiles, maxSentBytes>>20)
	unsentDir := m.info.IsDir() && !m.shipped
	switch {
	case unsentDir && m.project && !m.ReadOnly:
		how = "add ':ro' to the mount, so that the deploy sends it, or copy it there, or create an empty directory there to start without its files"
	case unsentDir:
		how = "copy it there, or create an empty directory there to start without its files"
	case !m.info.IsDir() && m.project && !m.ReadOnly:
		how = "add ':ro' to the mount, so that the deploy sends it, or copy it there"
	case !m.info.IsDir():
		how = "copy it there, or write it under configs or secrets"
	}
	return fmt.Errorf("%s has content on this machine, but not on %s, so the service would miss it at %s: %s",
		m.Source, spec.Few(nodes), m.Target, how)
}
