package tasknode

import (
	"slices"
	"strings"

	"github.com/shoalnet/shoal/internal/node/assignment"
	"github.com/shoalnet/shoal/spec"
)

// confine marks the endpoints of containers whose names would hide hosts outside of the cluster from other nodes.
func confine(endpoints []spec.Endpoint, a *assignment.Assignment, role string) {
	if a == nil {
		return
	}
	for i, e := range endpoints {
		if e.Slot != 0 || e.ByWorker || !strings.Contains(e.TaskName+e.Hostname, ".") {
			continue
		}
		if k := slices.IndexFunc(a.Tasks, func(t spec.Task) bool { return t.ID == e.Task }); k >= 0 {
			endpoints[i].ByWorker = a.Tasks[k].HidesHost(role)
		}
	}
}
