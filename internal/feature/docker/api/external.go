package api

import (
	"context"
	"net/http"
	"slices"
	"strings"

	"github.com/moby/moby/api/types/mount"
	"github.com/moby/moby/api/types/swarm"

	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/internal/feature/volumes/volumehome"
	"github.com/shoalnet/shoal/spec"
)

// isExternal reports whether 'docker stack deploy' has made a mount from an external volume. It gives all other named
// volumes the stack's label. A template names a volume that doesn't exist before its task.
func isExternal(m mount.Mount) bool {
	named := m.Type == mount.TypeVolume && m.Source != "" && !strings.Contains(m.Source, "{{")
	if !named || m.VolumeOptions == nil {
		return false
	}
	return len(m.VolumeOptions.Labels) == 0 && m.VolumeOptions.DriverConfig == nil
}

// checkExternalVolumes refuses a stack's service that gains an external volume which no node has. had are its mounts so far.
func (s *Server) checkExternalVolumes(ctx context.Context, in swarm.ServiceSpec, had []spec.Mount) error {
	if spec.StackOf(in.Labels) == "" || in.TaskTemplate.ContainerSpec == nil {
		return nil
	}
	for _, m := range in.TaskTemplate.ContainerSpec.Mounts {
		if !isExternal(m) || slices.ContainsFunc(had, func(old spec.Mount) bool { return old.Source == m.Source }) {
			continue
		}
		exists, err := s.hasVolume(ctx, m.Source)
		if err != nil {
			return err
		}
		if !exists {
			return status(http.StatusBadRequest, "the external volume %s does not exist, so service %s would start empty: correct its "+
				"name, or bring its data with 'shoal volume import'; for a new volume, write 'external: false'", m.Source, in.Name)
		}
	}
	return nil
}

// hasVolume reports whether a node may have a volume. The managers don't know those of plugins, so this node is asked too.
func (s *Server) hasVolume(ctx context.Context, name string) (bool, error) {
	places, err := volumehome.Find(ctx, s.c.Node, name)
	if err != nil {
		return false, err
	}
	if places.Unanswered || places.Exists(name) || len(places.Others(name)) > 0 {
		return true, nil
	}
	own, err := s.c.Node.VolumeList(ctx, &shoalv1.VolumeListRequest{})
	return slices.ContainsFunc(own.GetVolumes(), func(v *shoalv1.Volume) bool { return v.GetName() == name }), err
}
