package stack

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/shoalnet/shoal/api"
	"github.com/shoalnet/shoal/internal/feature/docker"
	"github.com/shoalnet/shoal/spec"
)

// A node creates a volume or a directory that it lacks. This file refuses the deploys whose services expect data there.

// checkEmptyData fails if a service would get an empty volume or directory in place of data. It warns of the other
// mounts whose data change.
func (p *Plan) checkEmptyData(ctx context.Context) error {
	var errs []error
	for _, v := range p.order {
		if v.file == nil || !v.updated || p.settings.Import {
			continue
		}
		for _, w := range docker.ReplacedMounts(v.mounts(), v.want.Task.Mounts) {
			p.Warnings = append(p.Warnings, v.file.located(errors.New(w)).Error())
		}
		if p.objects.file == nil { // a rollback returns to what the stack had
			continue
		}
		had := byName(v.mounts(), spec.Mount.Path)
		for _, m := range v.want.Task.Mounts {
			old := had[m.Path()]
			if m.Source == "" || m.Source == old.Source {
				continue
			}
			err := p.checkExternal(ctx, v, m)
			if err == nil && v.want.OnMissingVolume != spec.MissingVolumeEmpty {
				err = p.checkReplaced(ctx, v, old, m)
			}
			errs = append(errs, err)
		}
	}
	return joined(errs...)
}

// checkExternal fails if a mount's volume is external, and doesn't exist.
func (p *Plan) checkExternal(ctx context.Context, v *servicePlan, m spec.Mount) error {
	f := p.objects.file
	keys := f.Project.VolumeNames()
	i := slices.IndexFunc(keys, func(key string) bool {
		of := f.Project.Volumes[key]
		return bool(of.External) && m.Type == spec.MountVolume && scoped(p.objects.Stack, key, of.Name, true) == m.Source
	})
	if i < 0 {
		return nil
	}
	if exists, err := p.disks.hasVolume(ctx, expansions(m.Source)); exists || err != nil {
		return err
	}
	return fmt.Errorf("%s: the external volume %s does not exist, so service %s would start empty: correct its name, or bring "+
		"its data with 'shoal volume import'; for a new volume, write 'external: false'",
		f.sources.Place("volumes", keys[i], "external"), m.Source, v.name)
}

// checkReplaced fails if a service has written to a mount, and gets one in its place that a node would have to create.
func (p *Plan) checkReplaced(ctx context.Context, v *servicePlan, old, m spec.Mount) error {
	if len(dataOf(old)) == 0 || len(m.DriverOpts) > 0 || spec.VolumePlugin(m.Driver) != "" {
		return nil
	}
	if old.Type == spec.MountVolume {
		if exists, err := p.disks.hasVolume(ctx, expansions(old.Source)); !exists {
			return err
		}
	}
	how := "'shoal volume create'"
	if m.Type == spec.MountVolume {
		if exists, err := p.disks.hasVolume(ctx, expansions(m.Source)); exists || err != nil {
			return err
		}
	} else {
		how = "mkdir"
		exists := func(kind string) bool { return kind != api.PathMissing }
		if !m.CreateSrc || len(p.disks.survey(ctx, v.want.Constraints, m.Source, exists).have) > 0 {
			return nil
		}
	}
	return v.file.located(fmt.Errorf("its data at %s is in %s, and it would start empty with %s, which doesn't exist: change the "+
		"file back, or copy the data there; to start empty, create it first with %s", m.Path(), docker.MountSource(old),
		docker.MountSource(m), how))
}
