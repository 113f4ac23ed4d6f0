package api

import (
	"github.com/moby/moby/api/types/container"

	"github.com/shoalnet/shoal/internal/feature/docker/internal/containers"
)

// nameBuiltIns puts the names of built-in networks in the place of their IDs.
func (in createRequest) nameBuiltIns() {
	if h := in.HostConfig; h != nil {
		h.NetworkMode = container.NetworkMode(containers.NetworkRef(string(h.NetworkMode)))
	}
	if in.NetworkingConfig == nil {
		return
	}
	all := in.NetworkingConfig.EndpointsConfig
	for ref, e := range all {
		if name := containers.NetworkRef(ref); name != ref {
			delete(all, ref)
			all[name] = e
		}
	}
}
