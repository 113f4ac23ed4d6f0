package spec

import (
	"path"
	"slices"
	"strings"
)

// MountsWith returns a container's mounts with the volumes of its image, and with those that its task inherits. exists
// reports whether the node has the task's own volume for a mount without a name.
//
// Each VOLUME of the image gets a volume without a name, unless the task mounts something there, or a named volume or a
// directory above it. A volume that has the data of that path already goes first.
func (t TaskSpec) MountsWith(imageVolumes []string, inherited []Storage, exists func(Mount) bool) []Mount {
	mounts := slices.Clone(t.Mounts)
	free := func(m Mount) bool {
		return !slices.ContainsFunc(mounts, func(o Mount) bool { return o.At(m.Target) }) &&
			!slices.ContainsFunc(t.Secrets, func(r BlobRef) bool { return m.At(r.Path(KindSecret, true)) }) &&
			!slices.ContainsFunc(t.Configs, func(r BlobRef) bool { return m.At(r.Path(KindConfig, true)) })
	}
	for _, k := range inherited {
		m := Mount{Type: MountVolume, Source: k.Volume, Target: k.Path}
		if i := slices.IndexFunc(mounts, func(o Mount) bool { return o.At(k.Path) && o.Unnamed() }); i >= 0 {
			mounts[i].Source = k.Volume
		} else if free(m) && slices.ContainsFunc(imageVolumes, func(dir string) bool { return within(k.Path, dir) }) {
			mounts = append(mounts, m)
		}
	}
	for _, dir := range slices.Sorted(slices.Values(imageVolumes)) {
		m := Mount{Type: MountVolume, Target: dir}
		if free(m) && (!t.covers(dir) || exists(m)) {
			mounts = append(mounts, m)
		}
	}
	return mounts
}

// Unnamed reports whether a mount is a volume without a name.
func (m Mount) Unnamed() bool { return m.Type == MountVolume && m.Source == "" }

// within reports whether a path is a directory, or lies below it.
func within(name, dir string) bool {
	return strings.HasPrefix(path.Join("/", name)+"/", path.Join("/", dir)+"/")
}

// covers reports whether the innermost mount that has a path is a named volume or a directory of the node.
func (c Container) covers(name string) bool {
	var inner Mount
	for _, m := range c.Mounts {
		if within(name, m.Target) && len(m.Path()) >= len(inner.Path()) {
			inner = m
		}
	}
	return inner.Source != ""
}
