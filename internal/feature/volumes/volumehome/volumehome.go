// Package volumehome chooses the node for a command that names a volume and no node: the one whose copy is in use.
package volumehome

import (
	"context"
	"fmt"
	"slices"

	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/internal/api/rpc"
	"github.com/shoalnet/shoal/internal/diagnosis/advice"
	"github.com/shoalnet/shoal/spec"
)

// Places says which nodes have some volumes, as one node has learned it from the managers.
type Places struct {
	Self string // the name of that node
	// Unanswered is set if no manager has answered. The volumes then seem to be nowhere.
	Unanswered bool
	copies     []*shoalv1.VolumeCopy
}

// Find asks a node, which may be a worker, where volumes are.
func Find(ctx context.Context, node rpc.NodeClient, names ...string) (Places, error) {
	if len(names) == 0 {
		return Places{}, nil
	}
	resp, err := node.VolumeList(ctx, &shoalv1.VolumeListRequest{Locate: names})
	if err != nil {
		return Places{}, err
	}
	return Places{resp.GetNode(), resp.GetUnanswered(), resp.GetLocated()}, nil
}

func (p Places) where(name string, ok func(*shoalv1.VolumeCopy) bool) []*shoalv1.VolumeCopy {
	return slices.DeleteFunc(slices.Clone(p.copies), func(c *shoalv1.VolumeCopy) bool { return c.GetName() != name || !ok(c) })
}

func (p Places) here(c *shoalv1.VolumeCopy) bool {
	return c.GetNodeName() == p.Self && c.GetAway() == ""
}

func hasData(c *shoalv1.VolumeCopy) bool { return !c.GetEmpty() || c.GetMounted() }

// Exists reports whether this node has a volume of that name.
func (p Places) Exists(name string) bool { return len(p.where(name, p.here)) > 0 }

// Others returns the copies of a volume on other nodes.
func (p Places) Others(name string) []*shoalv1.VolumeCopy {
	return p.where(name, func(c *shoalv1.VolumeCopy) bool { return !p.here(c) })
}

// InUse returns the copies of a volume that replicas write to. If there are none, it returns those of removed
// services, which return to them when they are created again.
func (p Places) InUse(name string) []*shoalv1.VolumeCopy {
	if out := p.where(name, func(c *shoalv1.VolumeCopy) bool { return len(c.GetWriters()) > 0 }); len(out) > 0 {
		return out
	}
	return p.where(name, (*shoalv1.VolumeCopy).GetHome)
}

// Elsewhere returns the copies that a command about a volume means, if this node's copy isn't among them. These are
// the copies in use. With anyData, and if none is in use, they are all that have files.
func (p Places) Elsewhere(name string, anyData bool) []*shoalv1.VolumeCopy {
	meant, own := p.InUse(name), p.where(name, func(c *shoalv1.VolumeCopy) bool { return p.here(c) && hasData(c) })
	if len(meant) == 0 && anyData {
		meant = p.where(name, hasData)
	}
	switch {
	case len(meant) == 0, slices.ContainsFunc(meant, p.here):
		return nil
	case len(own) > 0 && (len(meant[0].GetWriters()) == 0 || own[0].GetMounted()):
		return nil // no service uses the others now, or all nodes mount the same files
	}
	return meant
}

// Writer returns the copy on shared storage that tasks write to now, if exactly one node has such tasks and can be
// reached, and no service uses a local volume of that name. Otherwise it returns nil.
func (p Places) Writer(name string) *shoalv1.VolumeCopy {
	written := p.where(name, func(c *shoalv1.VolumeCopy) bool { return len(c.GetWriting()) > 0 })
	local := slices.ContainsFunc(p.InUse(name), func(c *shoalv1.VolumeCopy) bool { return !c.GetMounted() })
	if local || len(written) != 1 || written[0].GetAway() != "" {
		return nil
	}
	return written[0]
}

// Describe says where copies of one volume are, like "volume pg of service db is on node2, which is down".
func Describe(copies []*shoalv1.VolumeCopy) string {
	var nodes []string
	for _, c := range copies {
		nodes = append(nodes, c.GetNodeName())
	}
	first := copies[0]
	text := "volume " + first.GetName()
	if writers := first.GetWriters(); len(writers) > 0 {
		text += " of service " + writers[0]
	}
	text += " is on " + spec.FormatNames(nodes)
	if len(copies) == 1 && first.GetAway() != "" {
		text += ", which " + first.GetAway()
	}
	return text
}

// Mismatch warns that a node's copy of a volume isn't the one in use. It returns "" if it is, or if none is.
func (p Places) Mismatch(name, node string) string {
	used := p.InUse(name)
	if len(used) == 0 || slices.ContainsFunc(used, func(c *shoalv1.VolumeCopy) bool { return c.GetNodeName() == node || c.GetMounted() }) {
		return ""
	}
	return fmt.Sprintf("%s: the volume of that name on %s is another one", Describe(used), node)
}

// Rival says that this node's copy of a volume is in use, and that other services write to another one. It returns ""
// if they don't.
func (p Places) Rival(name string) string {
	used := p.InUse(name)
	i := slices.IndexFunc(used, p.here)
	if i < 0 || used[i].GetMounted() {
		return ""
	}
	own := used[i]
	others := slices.DeleteFunc(used, func(c *shoalv1.VolumeCopy) bool {
		return c == own || slices.ContainsFunc(c.GetWriters(), func(w string) bool { return slices.Contains(own.GetWriters(), w) })
	})
	if len(others) == 0 {
		return ""
	}
	return fmt.Sprintf("%s, and %s", Describe([]*shoalv1.VolumeCopy{own}), Describe(others))
}

// Named returns the names of a container's volumes whose files are on its node.
func Named(c spec.Container) (names []string) {
	for _, u := range c.VolumeUses() {
		names = append(names, u.Name)
	}
	return names
}

// Check is for a container on a node. It refuses one that would create an empty volume with the name of one that is in
// use elsewhere, and warns if the node has such a volume already.
func (p Places) Check(names []string, node string) (warnings []string, _ error) {
	for _, name := range names {
		text := p.Mismatch(name, node)
		if text == "" {
			continue
		}
		if len(p.where(name, func(c *shoalv1.VolumeCopy) bool { return c.GetNodeName() == node })) == 0 {
			return nil, fmt.Errorf("%s, so the container would get an empty one on %s: run it where the volume is, or ask for an "+
				"empty one with %s", Describe(p.InUse(name)), node, advice.CreateOwnCopy.For(node, name))
		}
		warnings = append(warnings, text)
	}
	return warnings, nil
}
