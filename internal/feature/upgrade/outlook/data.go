package outlook

import (
	"fmt"
	"maps"
	"path"
	"slices"
	"strings"

	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/internal/base/levels"
	"github.com/shoalnet/shoal/spec"
)

// This file has what changes for the data of services.

// Lines for a stack file.
const (
	emptyLine  = "'deploy: {x-shoal: {on-missing-volume: empty}}'"
	sharesLine = "'deploy: {x-shoal: {single-writer: false}}'"
)

// use is a volume or directory of a service's first replica.
type use struct {
	spec.VolumeUse
	kind string // spec.StorageShared, …; empty: it is local, or only a node can tell
}

func (c Cluster) uses(v *spec.Service) (out []use) {
	for _, m := range v.Spec.Task.Mounts {
		u, ok := v.DataUse(m, 1)
		kind := m.StorageKind()
		mounted := slices.ContainsFunc(c.Copies, func(cp *shoalv1.VolumeCopy) bool { return cp.GetName() == u.Name && cp.GetMounted() })
		exclusiveDirectory := v.Spec.Task.SingleWriter && spec.IsDirectory(u.Name)
		if kind == "" && (mounted || exclusiveDirectory) {
			kind = spec.StorageShared
		}
		if ok && kind != spec.StorageNone {
			out = append(out, use{u, kind})
		}
	}
	return out
}

// named returns the names of those of a service's volumes and directories that match, for a sentence.
func (c Cluster) named(v *spec.Service, match func(use) bool) string {
	var names []string
	for _, u := range c.uses(v) {
		if match(u) {
			names = append(names, spec.DataName(u.Name))
		}
	}
	if len(names) == 0 {
		return ""
	}
	return spec.Few(names)
}

func waits(v *spec.Service) bool {
	return !v.Spec.Global() && v.Spec.OnMissingVolume != spec.MissingVolumeEmpty
}

func (c Cluster) earlierRules(v *spec.Service) (text, hint string) {
	if v.Rules == "" && !slices.Contains(c.FailOver, v.Spec.Name) && c.Level >= levels.Lowest {
		return "", ""
	}
	names := c.named(v, func(u use) bool { return u.kind == "" && !spec.IsDirectory(u.Name) })
	if names == "" || v.Spec.OnMissingVolume == spec.MissingVolumeEmpty {
		return "", ""
	}
	return "a replica will go to the data of " + names + ", and wait if its node is down or has lost the files",
		"If it may start empty, add " + emptyLine + "."
}

func (c Cluster) directories(v *spec.Service) (text, hint string) {
	names := c.named(v, func(u use) bool {
		localDirectory := u.kind == "" && spec.IsDirectory(u.Name)
		return u.Own && u.Writes && localDirectory
	})
	if names == "" || !waits(v) {
		return "", ""
	}
	return "a replica will stay on the node of " + names + ", also in a drain, and wait if that node is down",
		"If it may start empty, add " + emptyLine + ". If it only reads there, add ':ro'. " +
			"On shared storage, a replica may still change its node: see 'single-writer'."
}

func (c Cluster) sharedStorage(v *spec.Service) (text, hint string) {
	names := c.named(v, func(u use) bool { return u.Own && u.Writes && u.kind != "" })
	overlaps := v.Spec.Update != nil && v.Spec.Update.Overlap
	if names == "" || v.Spec.Task.SingleWriter || overlaps {
		return "", ""
	}
	return "if its node is down, no other replica will write to " + names + " until that node is back or removed",
		"For a failover by a lease, add 'deploy: {x-shoal: {single-writer: true}}'. If two may write, add " + sharesLine + "."
}

func (c Cluster) commonCopies(v *spec.Service) (text, hint string) {
	own := c.named(v, func(u use) bool { return u.Own && u.Writes && u.kind == "" })
	names := c.named(v, func(u use) bool { return u.Writes && u.kind == "" })
	if names == "" || own != "" || !waits(v) {
		return "", ""
	}
	if len(c.nodesOf(v)) < 2 || v.Spec.Job() {
		return "all replicas will run on one node, unless " + names + " is on shared storage",
			"If each node may have its own files, add " + emptyLine + "."
	}
	return fmt.Sprintf("it gets on-missing-volume empty, because its replicas write to %s on several nodes, "+
			"and a deploy without that setting is refused unless the storage is shared", names),
		"Add " + emptyLine + "."
}

// nodesOf returns the IDs of the nodes with replicas of a service.
func (c Cluster) nodesOf(v *spec.Service) []string {
	nodes := map[string]bool{}
	for _, t := range c.Tasks {
		if t.Service == v.ID && t.Node != "" && t.Desired == spec.DesiredRunning {
			nodes[t.Node] = true
		}
	}
	return slices.Collect(maps.Keys(nodes))
}

// otherCopies names the services that use another service's volume, and don't run on its node or can't.
func (c Cluster) otherCopies(v *spec.Service) (text, hint string) {
	for _, u := range c.uses(v) {
		cp := c.written(u.Name, v.Spec.Name)
		keepsWriting := u.Writes && !v.Spec.Job()
		if cp == nil || !waits(v) || keepsWriting {
			continue
		}
		elsewhere := slices.ContainsFunc(c.nodesOf(v), func(node string) bool { return node != cp.GetNode() })
		if elsewhere || c.excludes(v, cp.GetNode()) {
			return fmt.Sprintf("its next tasks will run on %s, which has the data of volume %s, or wait for that", cp.GetNodeName(), u.Name),
				fmt.Sprintf("Let its placement allow %s. If it may have an empty copy, add %s.", cp.GetNodeName(), emptyLine)
		}
	}
	return "", ""
}

// excludes reports whether a service's constraints rule a node out.
func (c Cluster) excludes(v *spec.Service, node string) bool {
	i := slices.IndexFunc(c.Nodes, func(n spec.Node) bool { return n.ID == node })
	return i >= 0 && slices.ContainsFunc(v.Spec.Constraints, func(text string) bool {
		constraint, err := spec.ParseConstraint(text)
		return err == nil && !constraint.Match(c.Nodes[i])
	})
}

// HasOneReplica reports whether no replica of a service stands in for another one.
func HasOneReplica(v *spec.Service) bool {
	own := slices.ContainsFunc(v.VolumeUses(1), func(u spec.VolumeUse) bool { return u.Own && u.Writes })
	return !v.Spec.Job() && (v.Spec.Replicas <= 1 || own)
}

func (c Cluster) unnamedVolumes(v *spec.Service) (text, hint string) {
	paths := slices.Clone(c.ImageVolumes[v.Spec.Task.Image])
	for _, m := range v.Spec.Task.Mounts {
		paths = slices.DeleteFunc(paths, m.At)
		if m.Type == spec.MountVolume && m.Source == "" {
			paths = append(paths, m.Path())
		}
	}
	paths = slices.DeleteFunc(paths, spec.Scratch)
	if len(paths) == 0 || !HasOneReplica(v) {
		return "", ""
	}
	slices.Sort(paths)
	return "a replica's successor will inherit its volume at " + strings.Join(paths, ", ") + ", so updates stop it first, and drains move the files",
		fmt.Sprintf("If these are scratch files, add 'volumes: [{type: tmpfs, target: %s}]'.", path.Clean(paths[0]))
}

// written returns the one copy of a volume to which other services than one write, or nil.
func (c Cluster) written(volume, but string) (found *shoalv1.VolumeCopy) {
	for _, cp := range c.Copies {
		if cp.GetName() != volume || cp.GetMounted() || !slices.ContainsFunc(cp.GetWriters(), func(w string) bool { return w != but }) {
			continue
		}
		if found != nil {
			return nil
		}
		found = cp
	}
	return found
}
