package stack

import (
	"cmp"
	"context"
	"maps"
	"regexp"
	"slices"
	"time"

	"connectrpc.com/connect"

	"github.com/shoalnet/shoal/api"
	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/internal/api/client"
	"github.com/shoalnet/shoal/internal/api/rpc"
	"github.com/shoalnet/shoal/spec"
)

// Bounds of what a plan asks the nodes.
const (
	maxAsked = 8 // nodes, about one path or volume
	askTime  = 5 * time.Second
)

// disks tells a plan which paths and volumes the nodes have. It asks each question once.
type disks struct {
	c      *client.Client
	nodes  []*shoalv1.NodeInfo // those that are ready; the agent's own first, then those with volume plugins
	silent map[string]bool     // the IDs of the nodes that have let a question time out

	paths   map[[2]string]string // the kinds, by node ID and path
	copies  *shoalv1.ListVolumesResponse
	volumes map[string][]*shoalv1.Volume // by node ID
}

func newDisks(c *client.Client, now cluster, self string) *disks {
	nodes := slices.DeleteFunc(slices.Collect(maps.Values(now.nodes)), func(n *shoalv1.NodeInfo) bool {
		return n.GetStatus() != spec.NodeReady
	})
	rank := func(n *shoalv1.NodeInfo) int {
		return slices.Index([]bool{n.GetId() == self, len(n.GetVolumePlugins()) > 0, true}, true)
	}
	slices.SortFunc(nodes, func(a, b *shoalv1.NodeInfo) int {
		return cmp.Or(rank(a)-rank(b), cmp.Compare(a.GetName(), b.GetName()))
	})
	return &disks{c: c, nodes: nodes, silent: map[string]bool{}, paths: map[[2]string]string{}, volumes: map[string][]*shoalv1.Volume{}}
}

// ask makes a call to a node, and reports whether it has succeeded.
func (d *disks) ask(ctx context.Context, node string, call func(context.Context) error) bool {
	if d.silent[node] {
		return false
	}
	ctx, cancel := context.WithTimeout(ctx, askTime)
	defer cancel()
	err := call(rpc.OnNode(ctx, node))
	d.silent[node] = connect.CodeOf(err) == connect.CodeUnavailable || ctx.Err() != nil
	return err == nil
}

// survey says which of a service's possible nodes have a path.
type survey struct {
	have, lack []string // names
	partial    bool     // there are further nodes, which weren't asked or didn't answer
}

// survey asks the nodes that some constraints allow for a path. suits tells from its kind whether a node has it.
func (d *disks) survey(ctx context.Context, constraints []string, path string, suits func(kind string) bool) (out survey) {
	asked := 0
	for _, n := range d.nodes {
		if n.GetAvailability() == spec.AvailabilityDrain || !allows(constraints, n) {
			continue
		}
		if asked == maxAsked {
			return survey{out.have, out.lack, true}
		}
		asked++
		switch kind, known := d.kindOf(ctx, n.GetId(), path); {
		case !known:
			out.partial = true
		case suits(kind):
			out.have = append(out.have, n.GetName())
		default:
			out.lack = append(out.lack, n.GetName())
		}
	}
	return out
}

// nowhere reports whether it is certain that no node has the path.
func (s survey) nowhere() bool { return len(s.have) == 0 && len(s.lack) > 0 && !s.partial }

// kindOf returns what a node has at a path, like api.PathFile.
func (d *disks) kindOf(ctx context.Context, node, path string) (kind string, known bool) {
	key := [2]string{node, path}
	if kind, known = d.paths[key]; known {
		return kind, true
	}
	known = d.ask(ctx, node, func(ctx context.Context) error {
		resp, err := d.c.Node.StatPath(ctx, &shoalv1.StatPathRequest{Path: path})
		kind = resp.GetKind()
		return err
	})
	if known {
		d.paths[key] = kind
	}
	return kind, known
}

// allows reports whether some constraints allow a node.
func allows(constraints []string, info *shoalv1.NodeInfo) bool {
	node, err := api.ToNode(info)
	return err != nil || !slices.ContainsFunc(constraints, func(text string) bool {
		c, err := spec.ParseConstraint(text)
		return err == nil && !c.Match(node)
	})
}

// hasVolume reports whether the cluster has a volume whose name matches.
func (d *disks) hasVolume(ctx context.Context, name *regexp.Regexp) (_ bool, err error) {
	if d.copies == nil {
		d.copies, err = d.c.Volumes(ctx, &shoalv1.ListVolumesRequest{Copies: true})
		if err != nil {
			return false, err
		}
	}
	if slices.ContainsFunc(d.copies.GetCopies(), func(c *shoalv1.VolumeCopy) bool { return name.MatchString(c.GetName()) }) {
		return true, nil
	}
	// The managers hear of a new volume a moment later, and never of the volumes of plugins.
	for _, n := range d.nodes[:min(len(d.nodes), maxAsked)] {
		if slices.ContainsFunc(d.volumesOf(ctx, n.GetId()), func(v *shoalv1.Volume) bool { return name.MatchString(v.GetName()) }) {
			return true, nil
		}
	}
	return false, ctx.Err()
}

func (d *disks) volumesOf(ctx context.Context, node string) []*shoalv1.Volume {
	if _, ok := d.volumes[node]; !ok {
		d.ask(ctx, node, func(ctx context.Context) error {
			resp, err := d.c.Node.VolumeList(ctx, &shoalv1.VolumeListRequest{})
			d.volumes[node] = resp.GetVolumes()
			return err
		})
	}
	return d.volumes[node]
}
