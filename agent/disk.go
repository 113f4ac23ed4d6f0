package agent

import (
	"fmt"
	"slices"

	"github.com/shoalnet/shoal/agent/internal/disk"
)

// diskFaults returns what this node should remember and can't.
func (m *member) diskFaults() []disk.Fault {
	hint := fmt.Sprintf("free some space or inodes in %s, or repair its disk; the agent retries automatically", m.cfg.DataDir)
	return slices.Concat(
		m.manager.Faults(hint),
		disk.FaultOf("disk", m.g.DiskErr(), hint),
		disk.FaultOf("disk", m.files.Err(), hint),
		disk.FaultOf("assignment", m.cache.Fault(),
			"tasks and network stay unchanged until a manager responds: start the agents of most managers"),
		disk.Watched(m.disk, m.cfg.DataDir),
	)
}
