package volume

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/shoalnet/shoal/internal/base/durable"
	"github.com/shoalnet/shoal/spec"
)

// A volume of a plugin has a record like any other. While containers have it, the directory that the plugin has
// mounted is bound to the volume's _data. The file mountFile has the ID of that mount, so that the next agent can
// end it.
const mountFile = "mount-id"

// DefaultPluginDirs returns the directories in which Docker looks for plugins.
func DefaultPluginDirs() []string {
	return []string{"/run/docker/plugins", "/etc/docker/plugins", "/usr/lib/docker/plugins"}
}

// Elsewhere reports whether the volume's files are on another file system, by its options or its plugin.
func (v Volume) Elsewhere() bool { return len(v.Options) > 0 || v.Plugin != "" }

// Binds reports whether the volume's options make it a directory of the node.
func (v Volume) Binds() bool { return v.Plugin == "" && spec.VolumeBind(v.Options) }

// Plugins returns the sorted names of the volume plugins that answer.
func (s *Store) Plugins(ctx context.Context) (names []string) {
	for _, p := range s.plugins.All(ctx, s.PluginDirs) {
		names = append(names, p.Name)
	}
	return names
}

// ListAll is List with the volumes that only plugins know, such as those that other nodes have made. The warnings
// are about plugins that fail.
func (s *Store) ListAll(ctx context.Context) (all []Volume, warnings []string, err error) {
	if all, err = s.List(); err != nil {
		return nil, nil, err
	}
	known := map[string]bool{}
	for _, v := range all {
		known[v.Name] = true
	}
	for _, p := range s.plugins.All(ctx, s.PluginDirs) {
		theirs, err := p.List(ctx)
		if err != nil {
			warnings = append(warnings, err.Error())
		}
		for _, v := range theirs {
			if !known[v.Name] && spec.ValidateVolumeName(v.Name) == nil {
				created, _ := time.Parse(time.RFC3339, v.CreatedAt)
				all, known[v.Name] = append(all, Volume{Name: v.Name, Plugin: p.Name, Global: p.Global, Created: created}), true
			}
		}
	}
	slices.SortFunc(all, func(a, b Volume) int { return strings.Compare(a.Name, b.Name) })
	return all, warnings, nil
}

// withPlugin has the plugin of a volume that is new on this node make it. A volume that names no plugin and no
// options is a plugin's if that has one of its name, as in Docker.
func (s *Store) withPlugin(ctx context.Context, v Volume) (Volume, error) {
	if _, err := s.Get(v.Name); !errors.Is(err, ErrNotFound) {
		return v, nil
	}
	if v.Plugin != "" {
		p, err := s.plugins.Find(ctx, s.PluginDirs, v.Plugin)
		if err != nil {
			return v, err
		}
		v.Global = p.Global
		return v, p.Create(ctx, v.Name, v.Options)
	}
	if v.Task == "" && len(v.Options) == 0 {
		v, _ = s.atPlugin(ctx, v)
	}
	return v, nil
}

// atPlugin returns v with the first plugin that has a volume of its name.
func (s *Store) atPlugin(ctx context.Context, v Volume) (_ Volume, found bool) {
	for _, p := range s.plugins.All(ctx, s.PluginDirs) {
		if p.Has(ctx, v.Name) {
			v.Plugin, v.Global = p.Name, p.Global
			return v, true
		}
	}
	return v, false
}

// adopt gives a volume that only a plugin knows a record.
func (s *Store) adopt(ctx context.Context, name string) error {
	if _, err := s.Get(name); !errors.Is(err, ErrNotFound) || spec.ValidateVolumeName(name) != nil {
		return nil
	}
	v, found := s.atPlugin(ctx, Volume{Name: name})
	if !found {
		return nil
	}
	_, _, err := s.record(v)
	return err
}

// mountPlugin mounts a plugin's volume, if it isn't yet. The caller has its lock.
func (s *Store) mountPlugin(ctx context.Context, v Volume) error {
	if mounted, err := isMounted(v.Path); mounted && err == nil {
		// A file system in user space ends with its plugin.
		if err := syscall.Statfs(v.Path, new(syscall.Statfs_t)); !errors.Is(err, syscall.ENOTCONN) {
			return nil
		}
	}
	p, err := s.plugins.Find(ctx, s.PluginDirs, v.Plugin)
	if err != nil {
		return err
	}
	if err := s.unmountPlugin(ctx, v); err != nil {
		return err
	}
	if err := p.Create(ctx, v.Name, v.Options); err != nil { // some forget their volumes when they restart
		return err
	}
	id := spec.NewID() + spec.NewID()
	if err := durable.WriteFile(filepath.Join(s.path(v.Name), mountFile), []byte(id)); err != nil {
		return err
	}
	dir, err := p.Mount(ctx, v.Name, id)
	if err == nil && !filepath.IsAbs(dir) {
		err = fmt.Errorf("its plugin %s has mounted it at %q, which is no absolute path", v.Plugin, dir)
	}
	if err == nil {
		err = s.notOwn(v.Name, dir)
	}
	if err == nil {
		err = bindTree(dir, v.Path)
	}
	if err != nil {
		return errors.Join(fmt.Errorf("volume %s: %w", v.Name, err), s.unmountPlugin(context.WithoutCancel(ctx), v))
	}
	return nil
}

// unmountPlugin ends the mount of a plugin's volume, if there is one. The caller has its lock.
func (s *Store) unmountPlugin(ctx context.Context, v Volume) error {
	file := filepath.Join(s.path(v.Name), mountFile)
	id, err := os.ReadFile(file)
	if errors.Is(err, os.ErrNotExist) {
		return unmount(v.Path)
	}
	if err = errors.Join(err, unmount(v.Path)); err != nil {
		return err
	}
	p, err := s.plugins.Find(ctx, s.PluginDirs, v.Plugin)
	if err != nil {
		return err // the next mount tries again
	}
	// A plugin that refuses has forgotten the mount, or has never made it.
	_ = p.Unmount(ctx, v.Name, string(id))
	return os.Remove(file)
}

// removePlugin has the plugin of a volume remove it. The caller has its lock.
func (s *Store) removePlugin(ctx context.Context, v Volume) error {
	p, err := s.plugins.Find(ctx, s.PluginDirs, v.Plugin)
	if err == nil {
		err = s.unmountPlugin(ctx, v)
	}
	if err != nil {
		return err
	}
	if err := p.Remove(ctx, v.Name); err != nil && p.Has(ctx, v.Name) {
		return err
	}
	return nil
}
