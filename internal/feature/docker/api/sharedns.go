package api

import (
	"context"
	"net/http"

	"github.com/moby/moby/api/types/container"

	"github.com/shoalnet/shoal/internal/feature/docker/internal/containers"
	"github.com/shoalnet/shoal/spec"
)

// findNamespaceOwners replaces the names of the containers whose PID and IPC namespaces a new one shares with their IDs.
// As in Docker, inspect then shows the IDs too.
func findNamespaceOwners(
	ctx context.Context, find func(context.Context, string) (containers.Container, error), t *spec.TaskSpec, h *container.HostConfig,
) error {
	for _, ns := range t.SharedNamespaces() {
		other, err := find(ctx, *ns.Of)
		if isStatus(err, http.StatusNotFound) { // clients would take that status for a missing image
			return status(http.StatusBadRequest, "--%s: %s", ns.Kind, message(err))
		}
		if err != nil {
			return err
		}
		*ns.Of = other.GetId()
		if mode := spec.SharedNetwork + other.GetId(); ns.Kind == spec.PIDNamespace {
			h.PidMode = container.PidMode(mode)
		} else {
			h.IpcMode = container.IpcMode(mode)
		}
	}
	return nil
}
