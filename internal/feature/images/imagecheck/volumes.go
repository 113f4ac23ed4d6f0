package imagecheck

import (
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"path"
	"slices"
	"strings"
	"time"

	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/internal/api/client"
	"github.com/shoalnet/shoal/internal/api/rpc"
	"github.com/shoalnet/shoal/spec"
)

// Bounds of the search for an image's configuration, which only serves a warning.
const (
	inspectTime  = 2 * time.Second // for one node
	inspectNodes = 3
)

// keepsData reports whether a mount has data that is meant to outlast its task.
func keepsData(m *shoalv1.Mount) bool {
	return m.GetType() != spec.MountTmpfs && m.GetSource() != "" && !m.GetReadOnly()
}

// KeepsData reports whether a service has a mount that a VOLUME of its image could cover.
func KeepsData(s *shoalv1.ServiceSpec) bool {
	c := s.GetTask().GetContainer()
	return c.GetImage() != "" && slices.ContainsFunc(c.GetMounts(), keepsData)
}

// Covered returns a warning for each VOLUME of an image that lies below a service's named volume or bind mount. Each
// task gets a new volume there, so the data doesn't reach the service's mount. config is the image's configuration.
func Covered(s *shoalv1.ServiceSpec, config []byte) (out []Warning) {
	var image struct {
		Config struct{ Volumes map[string]json.RawMessage }
	}
	if json.Unmarshal(config, &image) != nil {
		return nil // no task starts from it
	}
	c := s.GetTask().GetContainer()
	dirs := map[string]bool{}
	for dir := range image.Config.Volumes {
		dirs[path.Join("/", dir)] = true
	}
	for _, dir := range slices.Sorted(maps.Keys(dirs)) {
		m := mountOf(c.GetMounts(), dir)
		if m == nil || !keepsData(m) || path.Clean(m.GetTarget()) == dir {
			continue
		}
		what := "volume " + m.GetSource()
		if m.GetType() == spec.MountBind {
			what = "directory " + m.GetSource()
		}
		name, _, _ := strings.Cut(c.GetImage(), "@")
		out = append(out, Warning{
			fmt.Sprintf("service %s mounts %s at %s, but its image %s has VOLUME %s: the data there is in a volume without a name, "+
				"which is deleted whenever a replica is replaced", s.GetName(), what, path.Clean(m.GetTarget()), name, dir),
			fmt.Sprintf("mount a named volume at %s; copy existing data out first, with 'shoal cp'", dir),
		})
	}
	return out
}

// mountOf returns the mount that would have a directory, or nil.
func mountOf(mounts []*shoalv1.Mount, dir string) *shoalv1.Mount {
	for ; dir != "/"; dir = path.Dir(dir) {
		for _, m := range mounts {
			if path.Clean(m.GetTarget()) == dir {
				return m
			}
		}
	}
	return nil
}

// Inspect asks a node for an image.
type Inspect func(ctx context.Context, node, image string) (*shoalv1.ImageInspectResponse, error)

// Config returns an image's configuration from the first of some nodes that has the image, or nil.
func Config(ctx context.Context, inspect Inspect, image string, nodes []string) []byte {
	for _, node := range nodes[:min(len(nodes), inspectNodes)] {
		ctx, cancel := context.WithTimeout(ctx, inspectTime)
		resp, err := inspect(ctx, node, image)
		cancel()
		if err == nil {
			return resp.GetConfig()
		}
	}
	return nil
}

// Volumes is Covered with the image that the cluster has. known is false if no node has it yet.
func Volumes(ctx context.Context, c *client.Client, s *shoalv1.ServiceSpec) (out []Warning, known bool) {
	if !KeepsData(s) {
		return nil, true
	}
	inspect := func(ctx context.Context, node, image string) (*shoalv1.ImageInspectResponse, error) {
		return c.Node.ImageInspect(rpc.OnNode(ctx, node), &shoalv1.ImageInspectRequest{Image: image})
	}
	image := s.GetTask().GetContainer().GetImage()
	config := Config(ctx, inspect, image, []string{""}) // the node that c talks to
	if config == nil {
		config = Config(ctx, inspect, image, holders(ctx, c, s.GetName(), image))
	}
	return Covered(s, config), config != nil
}

// holders returns the IDs of nodes that probably have a service's image.
func holders(ctx context.Context, c *client.Client, service, image string) (nodes []string) {
	// The leader hears of a pull some seconds after the task has started.
	tasks, _ := c.Tasks(ctx, &shoalv1.ListTasksRequest{Service: service})
	if nodes = Runners(tasks, image); len(nodes) > 0 {
		return nodes
	}
	for _, n := range Needs(ctx, c.Control) {
		if client.Pins(n.GetImage(), image) {
			return n.GetNodes()
		}
	}
	return nil
}

// Runners returns the IDs of the nodes on which some tasks run an image.
func Runners(tasks []*shoalv1.Task, image string) (nodes []string) {
	for _, t := range tasks {
		runs := t.GetStatus().GetState() == spec.TaskRunning.String() && t.GetSpec().GetContainer().GetImage() == image
		if runs && !slices.Contains(nodes, t.GetNode()) {
			nodes = append(nodes, t.GetNode())
		}
	}
	return nodes
}
