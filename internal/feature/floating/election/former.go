package election

import (
	"cmp"
	"maps"
	"slices"
	"strings"
	"time"
)

// formerHolder is another node that serves the connections which it had. Its kernel does that without an agent, so a silent one
// counts for the Lease.
type formerHolder struct{ since, heard time.Time }

func (e *Election) hearFormer(now time.Time, node string, serves bool) {
	if !serves {
		delete(e.formers, node)
		return
	}
	e.formers[node] = formerHolder{cmp.Or(e.formers[node].since, now), now}
}

// recallFormer takes up the former holders that the last agent knew, in their order.
func (e *Election) recallFormer(now time.Time, m Memory) {
	e.former = m.ServesUntil
	left := now
	for id := range strings.FieldsSeq(m.Former) {
		if id == e.self.id {
			left = e.former.Add(-formerTime)
			continue
		}
		left = left.Add(-Tick)
		e.formers[id] = formerHolder{left, now}
	}
}

// Former returns the IDs of the nodes that gave the address away in good order and still serve its connections, the
// most recent first.
func (e *Election) Former() []string {
	left := map[string]time.Time{}
	if e.status().Former {
		left[e.self.id] = e.former.Add(-formerTime)
	}
	for id, f := range e.formers {
		left[id] = f.since
	}
	delete(left, e.holder)
	return slices.SortedFunc(maps.Keys(left), func(a, b string) int { return cmp.Or(left[b].Compare(left[a]), cmp.Compare(a, b)) })
}
