package docker

import (
	"fmt"
	"path"

	"github.com/shoalnet/shoal/spec"
)

// ReplacedMounts returns a warning for each path at which a changed service no longer finds its data: it had a named
// volume or a writable directory of the node there, and gets something else.
func ReplacedMounts(was, now []spec.Mount) (warnings []string) {
	had := map[string]spec.Mount{}
	for _, m := range was {
		if m.Source != "" && (m.Type == spec.MountVolume || !m.ReadOnly) {
			had[m.Path()] = m
		}
	}
	for _, m := range now {
		if old, ok := had[m.Path()]; ok && MountSource(old) != MountSource(m) {
			warnings = append(warnings, fmt.Sprintf("%s gets %s in place of %s: the data is not copied, and stays in %[3]s",
				m.Path(), MountSource(m), MountSource(old)))
		}
	}
	return warnings
}

// MountSource names where the files of a mount are, like "volume data".
func MountSource(m spec.Mount) string {
	switch {
	case m.Type == spec.MountTmpfs:
		return "a tmpfs"
	case m.Source == "":
		return "a volume without a name"
	case m.Type == spec.MountBind:
		return "the node's " + path.Clean(m.Source)
	}
	return "volume " + path.Join(m.Source, m.Subpath)
}
