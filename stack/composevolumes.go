package stack

import (
	"context"
	"fmt"
	"slices"
	"strings"

	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/spec"
)

// checkExternalVolumes fails if a service gets an external volume that no node has, because its node would create an empty one.
func (p *Plan) checkExternalVolumes(ctx context.Context, now cluster) error {
	f := p.objects.file
	if f == nil {
		return nil
	}
	var c *volumeCheck
	var errs []error
	for _, key := range f.Project.VolumeNames() {
		v := f.Project.Volumes[key]
		name := scoped(p.objects.Stack, key, v.Name, bool(v.External))
		if !bool(v.External) || strings.Contains(name, "{{") || !p.newlyMounts(name) {
			continue
		}
		if c == nil {
			var err error
			if c, err = p.newVolumeCheck(ctx, now); err != nil {
				return err
			}
		}
		if !c.exists(ctx, name) {
			errs = append(errs, fmt.Errorf("%s: no node has the external volume %s: correct its name, bring its data with "+
				"'shoal volume import', or write 'external: false' for a new volume", f.sources.Place("volumes", key, "external"), name))
		}
	}
	return joined(errs...)
}

// exists reports whether a node has a volume. The managers don't know those that only a plugin has.
func (c *volumeCheck) exists(ctx context.Context, name string) bool {
	if slices.ContainsFunc(c.copies, func(cp *shoalv1.VolumeCopy) bool { return cp.GetName() == name }) {
		return true
	}
	for id, n := range c.nodes {
		if len(n.GetVolumePlugins()) > 0 && slices.ContainsFunc(c.list(ctx, id), func(v *shoalv1.Volume) bool { return v.GetName() == name }) {
			return true
		}
	}
	return false
}

// newlyMounts reports whether the plan gives a volume to a service that needs its data.
func (p *Plan) newlyMounts(volume string) bool {
	named := func(m spec.Mount) bool { return m.Type == spec.MountVolume && m.Source == volume }
	return slices.ContainsFunc(p.order, func(v *servicePlan) bool {
		if v.file == nil || v.want.OnMissingVolume == spec.MissingVolumeEmpty {
			return false
		}
		return slices.ContainsFunc(v.want.Task.Mounts, named) && !slices.ContainsFunc(v.mounts(), named)
	})
}
