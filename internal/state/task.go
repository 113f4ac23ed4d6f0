package state

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/shoalnet/shoal/internal/base/levels"
	"github.com/shoalnet/shoal/internal/diagnosis/cause"
	"github.com/shoalnet/shoal/spec"
)

// maxRun bounds what a node may say of the number of a task's runs.
const maxRun = 1 << 30

// maxMessage bounds what a node may say of a task, in bytes.
const maxMessage = 1024

// put adds a task to the state and all indices.
func (s *State) put(t *task) {
	s.tasks[t.ID] = t
	if t.Service == "" {
		s.standalone[t.ID] = t
	}
	if t.Service != "" || t.Desired != spec.DesiredRemove {
		s.taskNames.add(t)
	}
	if v := s.services[t.Service]; v != nil {
		i, _ := slices.BinarySearchFunc(v.tasks, t, func(a, b *task) int {
			return cmp.Or(cmp.Compare(a.Slot, b.Slot), cmp.Compare(a.seq, b.seq))
		})
		v.tasks = slices.Insert(v.tasks, i, t)
		shareSpec(v.tasks, i)
	}
	if n := s.nodes[t.Node]; n != nil {
		n.tasks[t.ID] = t
		s.markTasks(n)
	}
}

// forget removes a task, which must not hold addresses, from state and indices.
func (s *State) forget(t *task) {
	delete(s.tasks, t.ID)
	delete(s.standalone, t.ID)
	delete(s.fetches, t.ID)
	if t.Node != "" {
		s.depart(departed{id: t.ID, node: t.Node})
	}
	s.taskNames.remove(t)
	if v := s.services[t.Service]; v != nil {
		if i := slices.Index(v.tasks, t); i >= 0 {
			v.tasks = slices.Delete(v.tasks, i, i+1)
		}
	}
	if n := s.nodes[t.Node]; n != nil {
		delete(n.tasks, t.ID)
		s.markTasks(n)
	}
}

// touchTask notes a change that the task's node must hear of.
func (s *State) touchTask(t *task) {
	t.Version = s.index
	if n := s.nodes[t.Node]; n != nil {
		s.markTasks(n)
	}
}

// end sets the desired state of a task to shutdown or remove, and forgets it
// where nobody is left to act on that.
func (s *State) end(t *task, desired string) {
	if t.Desired == spec.DesiredRemove {
		desired = spec.DesiredRemove
	}
	if t.Node == "" || (desired == spec.DesiredRemove && !t.holds()) {
		// No node ever had it, or its node has released it.
		s.forget(t)
		return
	}
	if t.Desired == desired {
		return
	}
	t.Desired = desired
	if t.Service == "" && desired == spec.DesiredRemove {
		s.taskNames.remove(t)
	}
	s.touchTask(t)
}

// assign gives a task its node and addresses, or changes nothing.
func (s *State) assign(t *task, n *node, asked []spec.NetworkAttachment) error {
	var u undo
	var as []spec.Attachment
	for _, a := range asked {
		at, err := s.attach(t, a, &u)
		if err != nil {
			u.run()
			return err
		}
		if s.networks[a.Network].Wired() {
			if at.Iface = a.Iface; at.Iface == "" {
				at.Iface = freeIface(as, asked...)
			}
		}
		as = append(as, at)
	}
	t.Attachments = as
	t.Node, t.AsksFirst = n.ID, s.asksFirst(s.services[t.Service], n)
	s.slotAddrs().assigned(s.services[t.Service], t)
	s.services[t.Service].bequeath(t)
	s.volumes.claim(t)
	s.writers.begin(t, n)
	return nil
}

func (s *State) createTask(c *CreateTask) Result {
	if err := s.checkID("task", c.ID); err != nil {
		return Result{Err: err}
	}
	if err := s.validTaskName(c.Name); err != nil {
		return Result{Err: failf(ErrInvalid, "%w", err)}
	}
	if err := c.Spec.Validate(); err != nil {
		return Result{Err: failf(ErrInvalid, "task %s: %w", c.Name, err)}
	}
	if err := s.checkStopSignal("", c.Spec.StopSignal); err != nil {
		return Result{Err: fmt.Errorf("task %s: %w", c.Name, err)}
	}
	if c.Spec.SingleWriter || c.Spec.WriterLease != 0 {
		return Result{Err: failf(ErrInvalid, "task %s: nothing replaces a single task, so single-writer is for services", c.Name)}
	}
	if slices.ContainsFunc(c.Networks, func(a spec.NetworkAttachment) bool { return len(a.ReplicaAddrs)+len(a.Spare) > 0 }) {
		return Result{Err: failf(ErrInvalid, "task %s: replica_addrs and spare are for services: use addrs", c.Name)}
	}
	if h := c.Spec.Hostname; h != "" { // of services only it may be a template
		if err := spec.ValidateHostname(h); err != nil {
			return Result{Err: failf(ErrInvalid, "task %s: %w", c.Name, err)}
		}
	}
	for _, m := range c.Spec.Mounts { // the same
		if m.Type == spec.MountVolume && m.Source != "" {
			if err := spec.ValidateVolumeName(m.Source); err != nil {
				return Result{Err: failf(ErrInvalid, "task %s: %w", c.Name, err)}
			}
		}
	}
	named := &task{taskRecord: taskRecord{Docker: c.Docker}}
	if err := s.checkTaskName(named, c.Name); err != nil {
		return Result{Err: err}
	}
	if c.Spec.NetworkOf != "" {
		shared, err := s.sharing(*c)
		if err != nil {
			return Result{Err: err}
		}
		c = &shared
	}
	c, err := s.sharingNamespaces(*c)
	if err != nil {
		return Result{Err: err}
	}
	if level, what := c.Spec.NeedsLevel(); level > s.rules {
		return Result{Err: failf(ErrLevel, "task %s: %s needs all managers at feature level %d", c.Name, what, level)}
	}
	ts, err := s.resolveBlobs(c.Spec)
	if err != nil {
		return Result{Err: fmt.Errorf("task %s: %w", c.Name, err)}
	}
	nets, err := s.resolve(c.Networks)
	if err == nil {
		err = s.checkNames(c.Spec.Names(), nil)
	}
	if err == nil {
		err = s.checkTaskClash(c.Name, c.ByWorker, nets)
	}
	if err != nil {
		return Result{Err: fmt.Errorf("task %s: %w", c.Name, err)}
	}
	var n *node
	if c.Node == "" {
		p := newPlanner(s, c.Created)
		i, why := p.pick(p.standalone(nets, c.Ports, c.Spec))
		if i < 0 {
			return Result{Err: failf(ErrInvalid, "task %s: no node can run it: %s", c.Name, cause.Text(why))}
		}
		n = p.nodes[i]
	} else if n, err = s.node(c.Node); err != nil {
		return Result{Err: err}
	}
	if n.Status == spec.NodeDown {
		return Result{Err: failf(ErrInvalid, "task %s: node %s is down", c.Name, n.Name)}
	}
	named.Node = n.ID // the name may belong to the node
	if err := cmp.Or(s.checkTaskName(named, c.Name), s.checkOwner(c, n)); err != nil {
		return Result{Err: err}
	}
	if err := cmp.Or(s.onNode(c.Name, n, nets), s.lans.checkTask(c.Name, n, c.Spec.Owner, nets)); err != nil {
		return Result{Err: err}
	}
	if len(c.Docker) > spec.MaxDocker {
		return Result{Err: failf(ErrInvalid, "task %s: its configuration has more than %d bytes", c.Name, spec.MaxDocker)}
	}
	takesLater := c.Later && s.rules >= levels.V0_3
	ports, assign := slices.Clone(c.Ports), s.assignLater
	if takesLater {
		err = s.checkTaskPorts(c.Name, c.Ports, nets)
	} else {
		ports, err = s.taskPorts(c.Name, n, c.Ports, nets)
		assign = s.assign
	}
	if err != nil {
		return Result{Err: err}
	}
	t := &task{seq: s.seq + 1, taskRecord: taskRecord{ID: c.ID, Ports: ports, Name: c.Name, Spec: &ts,
		Desired: spec.DesiredRunning, Status: spec.TaskStatus{State: spec.TaskAssigned, At: c.Created},
		Version: s.index, Created: c.Created, Docker: c.Docker, ByWorker: c.ByWorker}}
	if s.rules >= levels.V0_3 && slices.ContainsFunc(c.Ports, func(p spec.Port) bool { return p.Published == 0 }) {
		t.asked = slices.Clone(c.Ports)
	}
	if err := assign(t, n, nets); err != nil {
		return Result{Err: fmt.Errorf("task %s: %w", c.Name, err)}
	}
	if c.Later { // as one that has run and holds nothing: StartTask gives it all of it
		for _, a := range t.Attachments {
			if !takesLater {
				s.release(a.Network, a.Addrs, t.holder())
			}
		}
		t.Desired, t.ended = spec.DesiredShutdown, c.Created
		t.Status = spec.TaskStatus{State: spec.TaskShutdown, At: c.Created, Released: true}
		t.explain(s.rules, cause.New(cause.NeverStarted))
	}
	c.Adopted.apply(t)
	s.seq++
	s.put(t)
	s.bindTask(t)
	s.taskEvent(t, "create")
	out := t.whole()
	return Result{Task: &out}
}

func (s *State) stopTask(c *StopTask) Result {
	t, err := s.task(c.Ref)
	if err != nil {
		return Result{Err: err}
	}
	desired := spec.DesiredShutdown
	if c.Remove {
		// Of two that remove it one has, and is waiting for its end.
		if t.Desired == spec.DesiredRemove {
			return Result{Err: fmt.Errorf("%w (task %s is being removed already)", &NotFoundError{"task", c.Ref}, t.Name)}
		}
		desired = spec.DesiredRemove
	}
	if err := s.checkStopping(t, c.Stopping); err != nil {
		return Result{Err: err}
	}
	if t.Desired != desired {
		t.Stopping = c.Stopping
	}
	s.end(t, desired)
	out := t.whole()
	out.Desired = desired
	if v := s.services[t.Service]; v != nil {
		s.finish(v)
	}
	return Result{Task: &out}
}

func (s *State) reportTasks(c *ReportTasks) Result {
	n := s.nodes[c.Node]
	if n == nil {
		return Result{Err: &NotFoundError{"node", c.Node}}
	}
	s.reportStorage(c)
	for _, id := range slices.Sorted(maps.Keys(c.Tasks)) {
		if t := s.tasks[id]; t != nil && t.Node == n.ID {
			s.report(t, c.Tasks[id], c.Now)
		}
	}
	for _, t := range n.tasks {
		if c.Complete && t.unconfirmed() {
			t.Status.State, t.was = t.was, 0
			s.touchTask(t)
		}
	}
	return Result{}
}

// report takes up what a task's node says. States only move forward, but for
// two: a lost task that runs on and has no successor is taken back, and one whose
// node was started anew is, in the words of that node, being made again.
//
// What a node says of a task that was lost with it is no news of the program: as
// long as was is set, its end is the node's. The first word that it lives clears it.
func (s *State) report(t *task, st spec.TaskStatus, now int64) {
	cur := t.Status
	if cur.Released || st.State < spec.TaskPreparing || st.State >= spec.TaskLost {
		return
	}
	// The end of a run is no news where the next one is asked for: what the task holds
	// is that one's.
	if st.Run < cur.Run || st.Run < t.Run && (st.State.Ended() || st.Released) || st.Run > maxRun {
		return
	}
	if st.Run > t.Run { // managers whose state is an old one's again hear of it
		t.Run, t.heard = st.Run, s.index
		if n := s.nodes[t.Node]; n != nil {
			s.markTasks(n)
		}
	}
	if st.Released && !st.State.Ended() {
		if st.State = spec.TaskFailed; t.Desired != spec.DesiredRunning {
			st.State = spec.TaskShutdown
		}
	}
	if len(st.Message) > maxMessage {
		st.Message = strings.ToValidUTF8(st.Message[:maxMessage], "") + "…"
	}
	inferred := st.Inferred
	st = t.withRecall(st)
	if hasRun(st) {
		s.volumes.open(t)
	}
	switch {
	case cur.State == spec.TaskLost && st.State.Ended():
	case cur.State == spec.TaskLost:
		if !s.revivable(t) {
			return
		}
		t.ended = 0
		s.touchTask(t)
	case st.Run > cur.Run:
		t.started, t.ended, t.was = 0, 0, 0
	case cur.State.Ended() && st.State != cur.State:
		if !st.Released {
			return
		}
		cur.Released, cur.PID = true, 0
		st = cur
	case again(cur, st):
	case st.State < cur.State || st == cur:
		return
	}
	if st.State >= spec.TaskStarting && !st.State.Ended() {
		t.was = 0
	}
	st.Wired = max(st.Wired, cur.Wired)
	st.Listened = st.Listened || cur.Listened
	if st.State.Ended() != t.Status.State.Ended() {
		s.recount(s.nodes[t.Node])
	}
	t.Status, t.Version = st, s.index
	if t.AsksFirst && st.State == spec.TaskStarting {
		s.touchTask(t) // its node waits to hear that
	}
	if st.State != cur.State {
		s.taskEvent(t, st.State.String())
	}
	if st.State.Ended() && !cur.State.Ended() {
		s.countFailure(t)
	}
	if st.Health != cur.Health && st.Health != "" {
		s.taskEvent(t, "health_status: "+st.Health) // Docker's word
	}
	if st.Paused != cur.Paused && st.State == spec.TaskRunning {
		s.taskEvent(t, map[bool]string{true: "pause", false: "unpause"}[st.Paused])
	}
	s.unwire(t)
	noteUsed(s.networks, s.services[t.Service], t)
	if st.State == spec.TaskRunning && t.started == 0 {
		t.started = now
	}
	if st.State.Ended() && t.ended == 0 {
		t.ended = now
	}
	if st.Released {
		t.Status.Released = false
		s.writers.release(t, inferred)
		s.free(t)
	}
}

// again tells whether a node makes a task anew that ran: it was started anew
// itself, and its runtime has nothing of the task any more. Its clock tells such
// word from an older one that comes late. An agent that is started anew finds the
// program, which is still the one with this PID, and does not say so of it.
func again(cur, st spec.TaskStatus) bool {
	return cur.State == spec.TaskRunning && st.At > cur.At && st.PID != cur.PID &&
		(st.State == spec.TaskPreparing || st.State == spec.TaskStarting)
}

// free gives the task's addresses back: its node has released it, or is gone.
func (s *State) free(t *task) {
	if t.holds() {
		for _, a := range t.Attachments {
			s.release(a.Network, a.Addrs, t.holder())
			if w := s.networks[a.Network]; w != nil && s.rules >= levels.V0_4 {
				w.rest(s.services[t.Service].unkept(t, a), t.seq)
			}
		}
	}
	t.Status.Released, t.Status.PID = true, 0
	s.touchTask(t)
	s.volumes.release(t)
	v := s.services[t.Service]
	// One that failed before it was known to run is left for who made it to see
	// why, and to remove. For a container of Docker's API its node waits instead.
	autoRemove := v == nil && t.Spec.AutoRemove && (t.started != 0 || t.Status.State != spec.TaskFailed || t.Docker != "")
	if t.Desired == spec.DesiredRemove || autoRemove {
		s.forget(t)
	} else if v != nil {
		s.trim(v, t.Slot)
	}
	if v != nil {
		s.finish(v)
	}
}

// revivable tells whether a lost task is still the one that its slot wants.
func (s *State) revivable(t *task) bool {
	if t.Desired != spec.DesiredRunning {
		return false
	}
	v := s.versionOf(t)
	if v == nil {
		return true
	}
	for _, o := range v.slot(t.Slot) {
		if o != t && o.Live() && o.Node != "" {
			return false
		}
	}
	return true
}

// explain sets a task's message, and its cause if the rules of that level store it.
func (t *task) explain(rules int, why spec.Cause) {
	if rules < levels.V0_4 {
		t.Status.Message, t.Status.Cause = cause.Text(why), spec.Cause{}
		return
	}
	t.Status.Message, t.Status.Cause = cause.Text(why), why
}

// why returns the cause of a task's message.
func (t *task) why() spec.Cause { return guessCause(t.Status.Cause, t.Status.Message) }

// publicWhy returns the task's message for a text that all users get. It points to the rest, if there is more.
func (t *task) publicWhy() string {
	text := cause.Text(cause.Public(guessSafely(t.Status.Cause, t.Status.Message)))
	if text != t.Status.Message {
		text += " (see 'shoal svc ps " + t.ServiceName() + "')"
	}
	return text
}

// unconfirmed reports whether a task's node has returned, and hasn't said yet how the task is.
func (t *task) unconfirmed() bool {
	return t.Status.State == spec.TaskAssigned && t.was > spec.TaskAssigned
}

// Unconfirmed reports whether a node that has returned has tasks that it has said nothing of since.
func (q Data) Unconfirmed(node string) bool {
	if n := q.p.s.nodes[node]; n != nil {
		for _, t := range n.tasks {
			if t.unconfirmed() {
				return true
			}
		}
	}
	return false
}

// lose marks a task of a node that is down.
func (s *State) lose(t *task, now int64) {
	t.ended = now
	if s.rules < levels.V1_0 || !t.unconfirmed() {
		t.was = t.Status.State
	}
	t.Status.State = spec.TaskLost
	s.dismissals.track(t, s.services[t.Service])
	t.explain(s.rules, cause.New(cause.NodeDown))
	defer s.taskEvent(t, spec.TaskLost.String())
	if n := s.nodes[t.Node]; n != nil {
		t.explain(s.rules, cause.New(cause.NodeDown, cause.Node, n.Name))
		s.recount(n)
	}
	t.Version = s.index
}

// Gave tells whether the managers gave an endpoint to the node that says it has it: the
// task, on that network, with its addresses and names. A task may use fewer of them, as one without IPv6 does.
func (s *State) Gave(e spec.Endpoint) bool {
	t := s.tasks[e.Task]
	if t == nil || !t.holds() || t.Node != e.Node || t.Name != e.TaskName {
		return false
	}
	if t.ByWorker && !e.ByWorker {
		return false
	}
	return slices.ContainsFunc(t.Attachments, func(a spec.Attachment) bool {
		return a.Network == e.Network && cmp.Or(t.Service, a.Service) == e.Service && (len(e.Addrs) > 0) == (len(a.Addrs) > 0) &&
			subset(e.Addrs, a.Addrs) && subset(e.Aliases, a.Aliases) && (e.Tenure == 0 || e.Tenure == a.Tenure)
	})
}

func subset[T comparable](some, all []T) bool {
	return !slices.ContainsFunc(some, func(x T) bool { return !slices.Contains(all, x) })
}

// Knows reports whether a task runs, and has exactly this status already.
func (s *State) Knows(task string, st spec.TaskStatus) bool {
	t := s.tasks[task]
	return t != nil && st.State == spec.TaskRunning && t.Status == st
}
