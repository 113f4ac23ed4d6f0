package state

import (
	"fmt"
	"slices"

	"github.com/shoalnet/shoal/internal/diagnosis/advice"
	"github.com/shoalnet/shoal/internal/diagnosis/cause"
	"github.com/shoalnet/shoal/spec"
)

// A single writer runs only while the leader renews its lease. The lease begins when the task gets its node. It ends
// when the node has released the task, or when the leader has not renewed it for so long that the task's shim has
// killed it. Until then no other task of the slot gets a node. A lease outlasts its task's record and its node.
//
// A hypervisor may boot a copy of a machine while the original runs. So only one agent's process gets to start the task,
// and a release ends the lease only if the node has seen the program's end.

// A WriterLease says that a single writer may be running.
type WriterLease struct {
	Task     string     `json:"task,omitempty" level:"14"`    // ID; after a recovery, that of the service
	Service  string     `json:"service,omitempty" level:"14"` // name
	Slot     int        `json:"slot,omitempty" level:"14"`
	Node     string     `json:"node,omitempty" level:"14"` // ID; empty: see writers.recovered
	NodeName string     `json:"node_name,omitempty" level:"14"`
	Length   spec.Lease `json:"length,omitempty" level:"14"`
	Writes   []string   `json:"writes,omitempty" level:"14"` // see writtenSources
	// Holder is the agent's process that may start the task. It is empty until one asks.
	Holder string `json:"holder,omitempty" level:"25"`
	// Abandoned is set when the node has released the task without seeing its end. Only time ends the lease then.
	Abandoned bool `json:"abandoned,omitempty" level:"25"`
}

// HoldLease gives a lease its holder, unless it has one.
type HoldLease struct {
	Task   string `json:"task,omitempty" level:"25"`
	Holder string `json:"holder,omitempty" level:"25"`
}

// EndLeases ends leases that have run out.
type EndLeases struct {
	Tasks []string `json:"tasks,omitempty" level:"14"` // see WriterLease; unknown ones are skipped
}

// writers has the leases of single writers.
type writers struct {
	leases []WriterLease // oldest first
	env    writerEnv
}

// writerEnv is what writers needs of the rest of the state.
type writerEnv interface {
	NodeByID(id string) (spec.Node, bool)
	TaskByID(id string) (spec.Task, bool)
	ServiceByID(id string) (spec.Service, bool)
	event(kind, action, id, name string, attrs ...string)
}

// writtenSources returns the volumes and directories that a task writes to.
func writtenSources(t spec.TaskSpec) (out []string) {
	for _, m := range t.Mounts {
		if (spec.Container{Mounts: []spec.Mount{m}}).WritesNode() {
			out = append(out, m.Source)
		}
	}
	return out
}

// begin gives a task that has got its node a lease, if it needs one.
func (w *writers) begin(t *task, n *node) {
	if t.Spec.SingleWriter {
		w.leases = append(w.leases, WriterLease{
			Task: t.ID, Service: t.ServiceName(), Slot: t.Slot, Node: n.ID, NodeName: n.Name,
			Length: t.Spec.Lease(), Writes: writtenSources(*t.Spec),
		})
	}
}

// index returns the position of a task's lease, or -1.
func (w *writers) index(task string) int {
	return slices.IndexFunc(w.leases, func(l WriterLease) bool { return l.Task == task })
}

// earlierHolder stands for the process that has started a task before leases had holders.
const earlierHolder = "earlier"

func (w *writers) hold(c *HoldLease, t *task) Result {
	i := w.index(c.Task)
	if i < 0 || w.leases[i].Holder != "" {
		return Result{}
	}
	w.leases[i].Holder = c.Holder
	if t != nil && t.started != 0 {
		w.leases[i].Holder = earlierHolder
	}
	return Result{}
}

// release ends the lease of a task that its node has released. If the node has only inferred the end of a program that
// may have started, the lease stays until it runs out.
func (w *writers) release(t *task, inferred bool) {
	if !t.Spec.SingleWriter {
		return
	}
	switch i := w.index(t.ID); {
	case i < 0:
	case inferred && (w.leases[i].Holder != "" || t.started != 0):
		w.leases[i].Abandoned = true
	default:
		w.leases = slices.Delete(w.leases, i, i+1)
	}
}

func (w *writers) end(c *EndLeases) Result {
	w.leases = slices.DeleteFunc(w.leases, func(l WriterLease) bool {
		over := slices.Contains(c.Tasks, l.Task)
		if over && l.Node != "" {
			w.env.event("task", "lease-over", l.Task, fmt.Sprintf("%s.%d.%s", l.Service, l.Slot, l.Task), "node", l.NodeName)
		}
		return over
	})
	return Result{}
}

// recovered adds a lease without a node for each single writer. The lost managers may have started tasks that this
// state doesn't know.
func (w *writers) recovered(services []spec.Service) {
	for _, v := range services {
		if v.Spec.Task.SingleWriter && !slices.ContainsFunc(w.leases, func(l WriterLease) bool { return l.Task == v.ID }) {
			w.leases = append(w.leases, WriterLease{
				Task: v.ID, Service: v.Spec.Name, Length: v.Spec.Task.Lease(), Writes: writtenSources(v.Spec.Task),
			})
		}
	}
}

// before returns a lease that must end before a slot's task, other than but, may start.
func (w *writers) before(v *service, slot int, but *task) (WriterLease, bool) {
	if len(w.leases) == 0 {
		return WriterLease{}, false
	}
	writes := writtenSources(v.Spec.Task)
	shared := func(source string) bool { return slices.Contains(writes, source) }
	for _, l := range w.leases {
		own := l.Service == v.Spec.Name
		if but != nil && l.Task == but.ID || !own && !slices.ContainsFunc(l.Writes, shared) {
			continue
		}
		if own && l.Slot == slot {
			return l, true
		}
		// Any slot may take the place of one that is gone, and a service may be created again under another name.
		t, known := w.env.TaskByID(l.Task)
		_, exists := w.env.ServiceByID(t.Service)
		if own && (!known || t.Desired == spec.DesiredRemove) || !own && !exists {
			return l, true
		}
	}
	return WriterLease{}, false
}

// unleased returns a task on a node that is down, and that has no lease to end it.
func (w *writers) unleased(tasks []*task) (_ *task, node string) {
	for _, t := range tasks {
		if t.holds() && !t.Spec.SingleWriter {
			if n, ok := w.env.NodeByID(t.Node); ok && n.Status == spec.NodeDown {
				return t, n.Name
			}
		}
	}
	return nil, ""
}

// unleasedChoices says how to end the wait for a task without a lease.
func unleasedChoices(node string) string {
	return fmt.Sprintf("bring %s back, or make sure that it is off and run %s", node, advice.RemoveWritersNode.For(node))
}

// check refuses to make a service a single writer if its replicas would then be stopped, and wait without an end.
func (w *writers) check(v *service, next spec.ServiceSpec) error {
	if !next.Task.SingleWriter || v.Spec.Task.SingleWriter {
		return nil
	}
	if t, node := w.unleased(v.tasks); t != nil {
		return failf(ErrInUse, "service %s can't become a single writer while task %s may still run on %s, which is down: %s",
			v.Spec.Name, t.Name, node, unleasedChoices(node))
	}
	return nil
}

// wait returns why a slot's task, other than but, may not start yet. It is empty if no writer is in the way. removed
// are the removed services that still have tasks.
func (w *writers) wait(v *service, slot int, but *task, removed map[string]*service) spec.Cause {
	if l, ok := w.before(v, slot, but); ok {
		return w.explain(l)
	}
	if t, node, files := w.rival(v, slot, removed); t != nil {
		return cause.New(cause.WaitsForWriter, cause.Node, node, cause.Choices, unleasedChoices(node), cause.Detail,
			fmt.Sprintf("%s may still write to %s on %s, which is down", t.Name, files, node))
	}
	if !v.Spec.Task.SingleWriter {
		return spec.Cause{}
	}
	t, node := w.unleased(v.slot(slot))
	for _, o := range removed {
		if o.Spec.Name != v.Spec.Name {
			continue
		}
		if other, at := w.unleased(o.tasks); other != nil && (t == nil || other.seq < t.seq) {
			t, node = other, at
		}
	}
	if t == nil {
		return spec.Cause{}
	}
	return cause.New(cause.WaitsForWriter, cause.Node, node, cause.Choices, unleasedChoices(node), cause.Detail,
		fmt.Sprintf("%s has no lease and may still run on %s, which is down", t.Name, node))
}

// explain returns the cause of a task that waits for the end of a lease.
func (w *writers) explain(l WriterLease) spec.Cause {
	waits := func(format string, args ...any) spec.Cause {
		return cause.New(cause.WaitsForWriter, cause.Node, l.NodeName, cause.Detail, fmt.Sprintf(format, args...))
	}
	n, ok := w.env.NodeByID(l.Node)
	switch wait := l.Length.ReplaceAfter(); {
	case l.Node == "":
		return waits("the leases of the lost managers run out %s after the recovery", wait)
	case !ok:
		return waits("%s was removed, and its lease runs out %s after the last renewal", l.NodeName, wait)
	case l.Abandoned:
		return waits("%s has booted without seeing its end, and its lease runs out %s after the last renewal", n.Name, wait)
	case n.Status != spec.NodeDown:
		return afterOld
	default:
		return waits("%s is down, and its lease runs out %s after the last renewal", n.Name, wait)
	}
}

// Leases is the leader's view of the leases of single writers.
type Leases struct{ w *writers }

// Leases returns a view that is valid while the state isn't changed.
func (s *State) Leases() Leases { return Leases{&s.writers} }

// A LeaseVerdict answers a node that asks for a lease.
type LeaseVerdict int

// Values of LeaseVerdict.
const (
	LeaseOver    LeaseVerdict = iota // for good
	LeaseLater                       // the task may not start yet
	LeaseGranted                     // the leader may renew it
)

// Verdict returns whether a node may run a task. starting is set if its program doesn't run yet.
func (ls Leases) Verdict(task, node string, starting bool) LeaseVerdict {
	all := ls.w.leases
	i := slices.IndexFunc(all, func(l WriterLease) bool { return l.Task == task && l.Node == node })
	if _, member := ls.w.env.NodeByID(node); i < 0 || !member || all[i].Abandoned {
		return LeaseOver
	}
	if starting && slices.ContainsFunc(all, func(l WriterLease) bool { return l.Node == "" && l.Service == all[i].Service }) {
		return LeaseLater
	}
	return LeaseGranted
}

// Holder returns the agent's process that may start a task, or "" if none has asked.
func (ls Leases) Holder(task string) string {
	if i := ls.w.index(task); i >= 0 {
		return ls.w.leases[i].Holder
	}
	return ""
}

// All returns the leases. Of these, silent are those that only time can end: they are abandoned, or their nodes are down
// or gone.
func (ls Leases) All() (all, silent []WriterLease) {
	for _, l := range ls.w.leases {
		if n, ok := ls.w.env.NodeByID(l.Node); !ok || l.Abandoned || n.Status == spec.NodeDown {
			silent = append(silent, l)
		}
	}
	return slices.Clone(ls.w.leases), silent
}

// awaitsOld reports whether a task waits for the end of another one.
func awaitsOld(t *task) bool {
	code := t.why().Code
	return code == cause.WaitsForOld || code == cause.WaitsForWriter
}
