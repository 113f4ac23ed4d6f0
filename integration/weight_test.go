package integration

import (
	"github.com/shoalnet/shoal/internal/runtime/cgroup"
	"github.com/shoalnet/shoal/spec"
)

// tasksWeight is the share of the processors that the tasks of all labs have together, counted in threads.
const tasksWeight = 16

// weighTasks gives the labs' tasks a fair share of a busy machine. They are in one control group, which by default gets
// as much time as one thread of an agent or of another test. Their requests then time out while commands stay fast.
func weighTasks() error {
	if inVM { // nothing else runs there
		return nil
	}
	return cgroup.Create(cgroup.Root, spec.Resources{CPUShares: tasksWeight * 1024})
}
