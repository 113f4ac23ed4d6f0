package state

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/shoalnet/shoal/internal/base/levels"
	"github.com/shoalnet/shoal/internal/diagnosis/advice"
	"github.com/shoalnet/shoal/spec"
)

// ownTask finds a standalone task that is not being removed; of a service's it says what
// to do instead.
func (s *State) ownTask(ref, instead string, proposed ...advice.Command) (*task, error) {
	t, err := s.task(ref)
	if err != nil {
		return nil, err
	}
	if v := s.services[t.Service]; v != nil {
		way := v.Spec.Name
		for _, c := range proposed {
			way = c.For(v.Spec.Name)
		}
		return nil, failf(ErrInvalid, "task %s is a replica of service %s: %s", t.Name, v.Spec.Name, fmt.Sprintf(instead, way))
	}
	if t.Desired == spec.DesiredRemove {
		return nil, fmt.Errorf("%w (task %s is being removed)", &NotFoundError{"task", ref}, t.Name)
	}
	return t, nil
}

func (s *State) startTask(c *StartTask) Result {
	t, err := s.ownTask(c.Ref, "the service starts it; use %s for new replicas", advice.ReplaceReplicas)
	if err != nil {
		return Result{Err: err}
	}
	if err := t.notForeign("start"); err != nil {
		return Result{Err: err}
	}
	live := t.Live()
	if live && !c.Restart || c.Run <= t.Run {
		out := t.whole()
		return Result{Task: &out}
	}
	if c.Run != t.Run+1 {
		return Result{Err: failf(ErrConflict, "task %s has been started %d times: start %d of it can't be the next", t.Name, t.Run, c.Run)}
	}
	if err := s.checkStopping(t, c.Stopping); err != nil {
		return Result{Err: err}
	}
	n := s.nodes[t.Node]
	if n == nil {
		return Result{Err: failf(ErrInvalid, "task %s: its node was removed: create a new task with 'shoal run'", t.Name)}
	}
	if n.Status == spec.NodeDown {
		return Result{Err: failf(ErrInvalid, "task %s: node %s is down", t.Name, n.Name)}
	}
	if n.Level < levels.V0_1 {
		return Result{Err: failf(ErrLevel, "task %s: node %s has feature level %d, which can't restart tasks: upgrade Shoal there", t.Name, n.Name, n.Level)}
	}
	if id := t.Spec.NetworkOf; id != "" {
		if err := s.shareable(t.Name, s.tasks[id]); err != nil {
			return Result{Err: err}
		}
	}
	if err := checkNamespaceOwners(t.Name, t.Spec, s.tasks); err != nil {
		return Result{Err: err}
	}
	if !live {
		if err := s.regain(t, n); err != nil {
			return Result{Err: err}
		}
	}
	t.Run, t.Desired, t.Stopping = c.Run, spec.DesiredRunning, c.Stopping
	t.changeSpec(func(sp *spec.TaskSpec) { sp.Attach = c.Attach })
	if !live {
		t.Status = spec.TaskStatus{State: spec.TaskAssigned, At: c.Now, Run: t.Run, Wired: t.Status.Wired}
		t.started, t.ended, t.was = 0, 0, 0
	}
	s.touchTask(t)
	if c.Restart {
		s.taskEvent(t, "restart")
	} else {
		s.taskEvent(t, "start")
	}
	out := t.whole()
	return Result{Task: &out}
}

// regain gives a task that has ended what it had: its ports, and when it was released,
// its addresses, or others if they are another's by now and were not asked for. It changes
// nothing if it fails.
func (s *State) regain(t *task, n *node) error {
	if t.holds() { // but for its ports, which an ended task leaves to others
		ports, err := s.portsAgain(t, n, t.wants())
		if err == nil {
			t.Ports = ports
		}
		return err
	}
	nets := t.wants()
	for i, a := range nets {
		if s.networks[a.Network] == nil {
			return failf(ErrInvalid, "task %s: its network %s was removed: create a new task with 'shoal run'", t.Name, a.Network)
		}
		k := slices.IndexFunc(t.Attachments, func(h spec.Attachment) bool { return h.Network == a.Network && h.Leaving == 0 })
		nets[i].Addrs = t.Attachments[k].Addrs
	}
	if err := s.checkTaskClash(t.Name, t.ByWorker, nets); err != nil && !t.yieldsNames(s.rules, s.nodes) {
		return fmt.Errorf("task %s: %w", t.Name, err)
	}
	if err := s.onNode(t.Name, n, nets); err != nil {
		return err
	}
	ports, err := s.portsAgain(t, n, nets)
	if err != nil {
		return err
	}
	var u undo
	var as []spec.Attachment
	for _, had := range t.Attachments {
		i := slices.IndexFunc(nets, func(a spec.NetworkAttachment) bool { return a.Network == had.Network })
		if had.Leaving != 0 || i < 0 {
			continue
		}
		var mark undo
		got, err := s.attach(t, nets[i], &mark)
		if err != nil && !had.Fixed {
			mark.run()
			mark, nets[i].Addrs = undo{}, nil
			got, err = s.attach(t, nets[i], &mark)
		}
		u.add(mark.run)
		if err != nil {
			u.run()
			return fmt.Errorf("task %s: %w", t.Name, err)
		}
		had.Addrs, had.Joined = got.Addrs, 0
		as = append(as, had)
	}
	t.Attachments, t.Ports = as, ports
	return nil
}

func (s *State) renameTask(c *RenameTask) Result {
	t, err := s.ownTask(c.Ref, "replicas are named after it, and it keeps its name: make service %s anew for another")
	if err != nil {
		return Result{Err: err}
	}
	if err := s.validTaskName(c.Name); err != nil {
		return Result{Err: failf(ErrInvalid, "%w", err)}
	}
	if c.Name == t.Name {
		return Result{Err: failf(ErrInvalid, "task %s has that name already", t.Name)}
	}
	if err := s.checkTaskName(t, c.Name); err != nil {
		return Result{Err: err}
	}
	if t.holds() {
		if err := s.checkTaskClash(c.Name, t.ByWorker, t.wants()); err != nil {
			return Result{Err: fmt.Errorf("task %s: %w", c.Name, err)}
		}
		// Addresses are held by name.
		for _, a := range t.Attachments {
			s.release(a.Network, a.Addrs, t.holder())
		}
	}
	s.taskNames.remove(t)
	was := t.Name
	t.Name = c.Name
	s.taskNames.add(t)
	if t.holds() {
		for _, a := range t.Attachments {
			_ = s.retake(a.Network, a.Addrs, t.holder()) // they were its own a moment ago
		}
	}
	s.touchTask(t)
	s.event("task", "rename", t.ID, t.Name, "was", was, "node", s.nodeName(t.Node))
	out := t.whole()
	return Result{Task: &out}
}

func (s *State) updateTask(c *UpdateTask) Result {
	t, err := s.ownTask(c.Ref, "its limits and restart policy are the service's: change service %s with 'shoal svc update'")
	if err != nil {
		return Result{Err: err}
	}
	if c.Attached != nil {
		return s.updateAttached(t, *c.Attached)
	}
	if err := t.notForeign("update"); err != nil {
		return Result{Err: err}
	}
	if n := s.nodes[t.Node]; n != nil && n.Level < levels.V0_2 {
		return Result{Err: failf(ErrLevel, "task %s: node %s has feature level %d, which can't update tasks: upgrade Shoal there", t.Name, n.Name, n.Level)}
	}
	next := t.Spec.Clone()
	if c.Resources != nil {
		next.Resources = *c.Resources
	}
	if c.Restart != nil {
		next.Restart = *c.Restart
	}
	if c.Unlink != "" {
		next.Links = slices.DeleteFunc(next.Links, func(l string) bool {
			_, alias := spec.ParseLink(l)
			return alias == c.Unlink
		})
		if len(next.Links) == len(t.Spec.Links) {
			return Result{Err: &NotFoundError{"link of task " + t.Name, c.Unlink}}
		}
	}
	if err := next.Validate(); err != nil {
		return Result{Err: failf(ErrInvalid, "task %s: %w", t.Name, err)}
	}
	if len(c.Docker) > spec.MaxDocker {
		return Result{Err: failf(ErrInvalid, "task %s: its configuration has more than %d bytes", t.Name, spec.MaxDocker)}
	}
	t.Spec, t.Docker = &next, cmp.Or(c.Docker, t.Docker)
	s.touchTask(t)
	s.taskEvent(t, "update")
	out := t.whole()
	return Result{Task: &out}
}
