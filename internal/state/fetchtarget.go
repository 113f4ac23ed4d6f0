package state

// The node that gets the image of a slot's pending task is the slot's target. The task goes there if the filters let
// it. Until then plans count the task on its target in place of the task that it replaces, so that slots which are
// replaced together choose different nodes.

// target returns the ID of the node that has or is getting a pending task's image, or "".
func (fs fetches) target(t *task) string {
	if f := fs[t.ID]; f.Failed == 0 && t.Live() {
		return f.Node
	}
	return ""
}

// moveLoad moves one task from the old task's node to the target, for each slot that has a target. total has the numbers
// of tasks by node, and idx the index of each node's ID.
func (fs fetches) moveLoad(total []int, idx map[string]int, tasks map[string]*task, versionOf func(*task) *service) {
	for id := range fs {
		t := tasks[id]
		v := versionOf(t)
		to, ok := idx[fs.target(t)]
		if !ok || v == nil {
			continue
		}
		total[to]++
		if old := runningIn(v, t.Slot); old != nil {
			total[idx[old.Node]]--
		}
	}
}

// targets has the targets of one service's slots during a plan, and keeps the plan's counts in step with them.
type targets struct {
	bySlot map[int]int // the index of the node
	counts []int       // servicePlan.counts
	total  []int       // planner.total
}

// targetsOf returns the targets of a service's slots, and adds a replica to counts for each. total has their load already.
func (fs fetches) targetsOf(v *service, idx map[string]int, counts, total []int) targets {
	ts := targets{counts: counts, total: total}
	if len(fs) == 0 {
		return ts
	}
	for _, t := range v.tasks {
		if i, ok := idx[fs.target(t)]; ok && t.rev == v.rev {
			ts.note(t.Slot, i)
			counts[i]++
		}
	}
	return ts
}

func (ts *targets) note(slot, node int) {
	if ts.bySlot == nil {
		ts.bySlot = map[int]int{}
	}
	ts.bySlot[slot] = node
}

func (ts *targets) has(slot int) bool {
	_, ok := ts.bySlot[slot]
	return ok
}

// count changes the numbers of replicas and of tasks on a slot's target, if it has one.
func (ts *targets) count(slot, tasks int) {
	if i, ok := ts.bySlot[slot]; ok {
		ts.counts[i] += tasks
		ts.total[i] += tasks
	}
}

// set gives a slot a new target. old is the node of the task that the slot has now.
func (ts *targets) set(slot, old, node int) {
	if !ts.has(slot) {
		ts.total[old]--
	}
	ts.count(slot, -1)
	ts.note(slot, node)
	ts.count(slot, 1)
}

// drop forgets the target of a slot whose task has got a node.
func (ts *targets) drop(slot int) {
	ts.count(slot, -1)
	delete(ts.bySlot, slot)
}

// preferTarget has pick prefer a slot's target, and leave the slot's own task out of the counts, until undo is called.
// nodes are the plan's.
func (sv *servicePlan) preferTarget(slot int, nodes []*node) (undo func()) {
	if i, ok := sv.targets.bySlot[slot]; ok {
		sv.target = nodes[i]
	}
	sv.targets.count(slot, -1)
	return func() {
		sv.target = nil
		sv.targets.count(slot, 1)
	}
}
