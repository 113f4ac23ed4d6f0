package api

import (
	"encoding/json"
	"strings"

	"github.com/shoalnet/shoal/internal/feature/docker"
	"github.com/shoalnet/shoal/internal/feature/docker/internal/containers"
)

// A task and its container have one ID, and 'docker inspect' asks for a container first. So the answer for that ID has
// the fields of both.

// namesTask reports whether a reference to a container is that of a service's task.
func namesTask(c containers.Container, ref string) bool {
	return c.GetService() != "" && strings.HasPrefix(c.GetId(), ref)
}

// withTask adds to a container's answer the fields that only its task has.
func withTask(d containers.Inspect, c containers.Container, nets docker.Networks) (map[string]json.RawMessage, error) {
	t, err := docker.Task(c.Task, nil, nets)
	if err != nil {
		return nil, err
	}
	both := map[string]json.RawMessage{}
	for _, part := range []any{t, d} {
		if err := json.Unmarshal(compact(part), &both); err != nil {
			return nil, err
		}
	}
	return both, nil
}
