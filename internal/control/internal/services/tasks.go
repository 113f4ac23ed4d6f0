package services

import (
	"context"
	"time"

	"github.com/shoalnet/shoal/api"
	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/internal/api/rpc"
	"github.com/shoalnet/shoal/internal/leader"
	"github.com/shoalnet/shoal/internal/state"
	"github.com/shoalnet/shoal/spec"
)

// CreateTask creates a task that belongs to no service.
func (s *Services) CreateTask(ctx context.Context, req *shoalv1.CreateTaskRequest) (*shoalv1.CreateTaskResponse, error) {
	nets, err := api.ToNetworkAttachments(req.Networks)
	if err != nil {
		return nil, leader.Invalid(err)
	}
	ts, err := api.ToTaskSpec(req.Spec)
	if err == nil {
		err = ts.TakeAPILabel(nil)
	}
	if err != nil {
		return nil, leader.Invalid(err)
	}
	ports, err := api.ToPorts(req.Ports)
	if err != nil {
		return nil, leader.Invalid(err)
	}
	id := leader.RequestID(req.Id, rpc.Incoming(ctx))
	name := req.Name
	if name == "" {
		name = "task-" + id[:6]
	}
	cmd := state.Command{CreateTask: &state.CreateTask{ID: id, Name: name, Node: req.Node, Spec: ts, Networks: nets,
		Ports: ports, Created: time.Now().UnixMilli(), Later: req.GetLater(), Docker: req.GetDocker()}}
	res, err := s.h.Propose(ctx, cmd)
	if err := s.h.UnlessMade(err, func(st *state.State) bool {
		v, err := st.Task(id)
		res.Task = &v
		return err == nil && v.ID == id && v.Name == name
	}); err != nil {
		return nil, err
	}
	return &shoalv1.CreateTaskResponse{Task: api.Task(*res.Task)}, nil
}

// ListTasks returns tasks.
func (s *Services) ListTasks(ctx context.Context, r *shoalv1.ListTasksRequest) (*shoalv1.ListTasksResponse, error) {
	about := leader.Subjects{Tasks: r.Refs}
	if r.Service != "" {
		about.Services = []string{r.Service}
	}
	if err := s.h.Reports.Await(ctx, about); err != nil {
		return nil, err
	}
	resp := &shoalv1.ListTasksResponse{}
	err := s.h.Answer(func(st *state.State) error {
		f := state.TaskFilter{All: r.All}
		if r.Service != "" {
			v, err := st.Service(r.Service)
			if err != nil {
				return err
			}
			f.Service = v.ID
		}
		if r.Node != "" {
			v, err := st.Node(r.Node)
			if err != nil {
				return err
			}
			f.Node = v.ID
		}
		ts, err := leader.Pick(r.Refs, func() []spec.Task { return st.Tasks(f) }, st.Task)
		faults := s.faults.ByObject(st)
		for _, t := range ts {
			resp.Tasks = append(resp.Tasks, s.TaskInfo(st, t, faults))
		}
		return err
	})
	return resp, err
}

// TaskInfo is a task with what the leader knows of it.
func (s *Services) TaskInfo(st *state.State, t spec.Task, faults map[string][]*shoalv1.NodeFault) *shoalv1.Task {
	w := api.Task(t)
	w.Faults, w.Revision, w.VolumeNote = faults[t.ID], st.TaskRevision(t.ID), st.VolumeNote(t.ID)
	w.Finding, w.Canary = s.faults.OfTask(st, t), st.InCanary(t)
	w.Held, w.EndedFor = st.Held(t.ID, time.Now().UnixMilli()), st.EndedFor(t.ID)
	return w
}

// StopTask stops or removes a task.
func (s *Services) StopTask(ctx context.Context, req *shoalv1.StopTaskRequest) (*shoalv1.StopTaskResponse, error) {
	var err error
	s.h.Read(func(st *state.State) { err = st.Data().CheckStop(req.GetRef(), req.GetRemove()) })
	if err != nil {
		return nil, leader.Error(err)
	}
	_, err = s.h.Propose(ctx, state.Command{StopTask: &state.StopTask{Ref: req.Ref, Remove: req.Remove, Stopping: api.ToStopping(req.Stopping)}})
	return &shoalv1.StopTaskResponse{}, err
}

// StartTask starts a task, or restarts it.
func (s *Services) StartTask(ctx context.Context, r *shoalv1.StartTaskRequest) (*shoalv1.StartTaskResponse, error) {
	res, err := s.h.Propose(ctx, state.Command{StartTask: &state.StartTask{Ref: r.Ref, Run: int(r.Run), Restart: r.Restart, Attach: r.Attach,
		Stopping: api.ToStopping(r.Stopping), Now: time.Now().UnixMilli()}})
	if err != nil {
		return nil, err
	}
	return &shoalv1.StartTaskResponse{Task: api.Task(*res.Task)}, nil
}

// RenameTask renames a task.
func (s *Services) RenameTask(ctx context.Context, req *shoalv1.RenameTaskRequest) (*shoalv1.RenameTaskResponse, error) {
	res, err := s.h.Propose(ctx, state.Command{RenameTask: &state.RenameTask{Ref: req.Ref, Name: req.Name}})
	if err != nil {
		return nil, err
	}
	return &shoalv1.RenameTaskResponse{Task: api.Task(*res.Task)}, nil
}

// UpdateTask changes the settings of a task that belongs to no service.
func (s *Services) UpdateTask(ctx context.Context, req *shoalv1.UpdateTaskRequest) (*shoalv1.UpdateTaskResponse, error) {
	c := &state.UpdateTask{Ref: req.Ref, Restart: req.Restart}
	c.Unlink, c.Docker = req.GetUnlink(), req.GetDocker()
	if r := req.Resources; r != nil {
		set := api.ToResources(r)
		c.Resources = &set
	}
	if a := req.Attached; a != nil {
		c.Attached = &state.Attached{ID: a.Id, Labels: a.Labels, Unready: leader.Clip(a.GetUnready(), leader.MaxWord), Unpublish: a.GetUnpublish(), Aliases: map[string][]string{}}
		for _, n := range a.Networks {
			c.Attached.Aliases[n.Network] = n.Aliases
		}
	}
	res, err := s.h.Propose(ctx, state.Command{UpdateTask: c})
	if err != nil {
		return nil, err
	}
	return &shoalv1.UpdateTaskResponse{Task: api.Task(*res.Task)}, nil
}
