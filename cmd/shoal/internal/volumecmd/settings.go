package volumecmd

import (
	"context"
	"fmt"
	"slices"

	"github.com/shoalnet/shoal/api"
	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/cmd/shoal/internal/cli"
	"github.com/shoalnet/shoal/cmd/shoal/internal/converge"
	"github.com/shoalnet/shoal/internal/api/client"
	"github.com/shoalnet/shoal/spec"
)

// writer is a service that writes to a volume, with the source of its mount.
type writer struct {
	service *shoalv1.Service
	spec    spec.ServiceSpec
	source  string
}

// keepersOf returns the services that have the settings of a volume, or else the one that should get them.
func keepersOf(ctx context.Context, c *cli.Env, volume string) ([]writer, error) {
	services, err := c.Services(ctx)
	if err != nil {
		return nil, err
	}
	var all []writer
	for _, s := range services {
		sp, err := api.ToServiceSpec(s.GetSpec())
		if err != nil {
			return nil, err
		}
		if source := sourceOf(spec.Service{ID: s.GetId(), Spec: sp}, volume); source != "" {
			all = append(all, writer{s, sp, source})
		}
	}
	if len(all) == 0 {
		return nil, fmt.Errorf("no service writes to a local volume %s, so none can have its settings: see 'shoal volume ls --all-nodes'", volume)
	}
	if set := slices.DeleteFunc(slices.Clone(all), func(w writer) bool {
		return w.spec.VolumeSettings(w.source) == spec.VolumeSettings{Name: w.source}
	}); len(set) > 0 {
		return set, nil
	}
	first := max(slices.IndexFunc(all, func(w writer) bool { return !w.spec.Job() }), 0)
	return all[first : first+1], nil
}

// sourceOf returns the source of the mount by which a service writes to a volume, or "".
func sourceOf(s spec.Service, volume string) string {
	for _, m := range s.Spec.Task.Mounts {
		if !s.Spec.Writes(m.Source) {
			continue
		}
		for slot := range max(s.Spec.Replicas, 1) {
			if m.Source == volume || s.VolumeIn(slot+1, m.Source) == volume {
				return m.Source
			}
		}
	}
	return ""
}

// changeSettings changes the settings of a volume in its services' specs.
func changeSettings(ctx context.Context, c *cli.Env, volume string, detach bool, change func(*spec.VolumeSettings)) error {
	writers, err := keepersOf(ctx, c, volume)
	if err != nil {
		return err
	}
	for _, w := range writers {
		was := w.spec.VolumeSettings(w.source)
		next := was
		change(&next)
		if next == was {
			continue
		}
		edit := client.EditService(w.service)
		w.spec.SetVolume(next)
		replaces := w.spec.Task.SingleWriter != edit.Spec.GetTask().GetSingleWriter()
		edit.Spec.Volumes, edit.Spec.Task.SingleWriter = api.ServiceSpec(w.spec).GetVolumes(), w.spec.Task.SingleWriter
		updated, err := c.API().UpdateService(ctx, edit.Request())
		if err != nil {
			return err
		}
		if stack := w.spec.Labels[spec.LabelStack]; stack != "" {
			fmt.Fprintf(c.Err, "warning: the next deploy of stack %s undoes this: also write it under the volume's x-shoal\n", stack)
		}
		if replaces {
			fmt.Fprintf(c.Err, "note: service %s becomes a single writer, which replaces its tasks\n", w.spec.Name)
		}
		if replaces && !detach {
			if err := converge.Service(ctx, c, updated, true); err != nil {
				return err
			}
		}
	}
	return nil
}
