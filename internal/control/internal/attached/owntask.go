package attached

import (
	"context"
	"errors"
	"fmt"
	"time"

	"connectrpc.com/connect"
	"google.golang.org/protobuf/proto"

	"github.com/shoalnet/shoal/api"
	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/internal/leader"
	"github.com/shoalnet/shoal/internal/state"
	"github.com/shoalnet/shoal/spec"
)

// Limits of the containers that a worker creates, which all managers store.
const (
	maxOwnTasks = 1000
	maxOwnBytes = 16 << 20 // of their settings together
)

// ChangeOwnTask creates, changes or removes a task of the calling node. The caller may be a worker, which can run and end
// any program on its machine anyway. It must gain nothing else.
func (s *Containers) ChangeOwnTask(ctx context.Context, r *shoalv1.ChangeOwnTaskRequest) (*shoalv1.ChangeOwnTaskResponse, error) {
	resp := &shoalv1.ChangeOwnTaskResponse{}
	if r.GetChange() == nil {
		return nil, leader.Invalid(errors.New("the request has no change"))
	}
	if err := s.spendAttaching(ctx, r.GetNode()); err != nil {
		return nil, err
	}
	if create := r.GetCreate(); create != nil {
		t, err := s.createOwn(ctx, r.GetNode(), create)
		resp.Task = t
		return resp, err
	}
	err := s.judge(r.GetNode(), func(o owner) error { return o.mayChange(r) })
	switch {
	case err != nil:
	case r.GetStart() != nil:
		_, err = s.tasks.StartTask(ctx, r.GetStart())
	case r.GetStop() != nil:
		_, err = s.tasks.StopTask(ctx, r.GetStop())
	case r.GetRename() != nil:
		_, err = s.tasks.RenameTask(ctx, r.GetRename())
	case r.GetUpdate() != nil:
		_, err = s.tasks.UpdateTask(ctx, r.GetUpdate())
	case r.GetConnect() != nil:
		_, err = s.networks.ConnectNetwork(ctx, r.GetConnect())
	default:
		_, err = s.networks.DisconnectNetwork(ctx, r.GetDisconnect())
	}
	return resp, err
}

func (s *Containers) createOwn(ctx context.Context, node string, r *shoalv1.CreateTaskRequest) (*shoalv1.Task, error) {
	var c *state.CreateTask
	if err := s.judge(node, func(o owner) (err error) { c, err = o.creation(r); return err }); err != nil {
		return nil, err
	}
	res, err := s.h.Propose(ctx, state.Command{CreateTask: c})
	if err := s.h.UnlessMade(err, func(st *state.State) bool {
		t, made := st.TaskByID(c.ID)
		res.Task = &t
		return made && t.Node == node
	}); err != nil {
		return nil, err
	}
	return api.Task(*res.Task), nil
}

// creation returns the command for a container that needs nothing of the cluster but attachable networks.
func (o owner) creation(r *shoalv1.CreateTaskRequest) (*state.CreateTask, error) {
	ts, err := api.ToTaskSpec(r.GetSpec())
	nets, netsErr := api.ToNetworkAttachments(r.GetNetworks())
	ports, portsErr := api.ToPorts(r.GetPorts())
	if err := errors.Join(err, netsErr, portsErr, ts.TakeAPILabel(nil)); err != nil {
		return nil, leader.Invalid(err)
	}
	// A chosen ID could be another object's name, and IDs go before names.
	c := &state.CreateTask{
		ID: spec.DerivedID(o.node + "/" + r.GetId()), Name: r.GetName(), Node: o.node, Spec: ts, Networks: nets, Ports: ports,
		Created: time.Now().UnixMilli(), Later: true, Docker: r.GetDocker(), ByWorker: o.worker,
	}
	if c.Name == "" {
		c.Name = "task-" + c.ID[:6]
	}
	if !isContainer(ts) || c.Docker == "" || r.GetId() == "" {
		return nil, leader.Invalid(errors.New("a node creates only containers of Docker's API for itself"))
	}
	if ts.NetworkOf != "" {
		if _, err := o.task(ts.NetworkOf); err != nil {
			return nil, err
		}
	}
	for _, ns := range ts.SharedNamespaces() {
		if _, err := o.task(*ns.Of); err != nil {
			return nil, err
		}
	}
	if err := o.admit(c); err != nil {
		return nil, err
	}
	return c, o.hasRoom(c.ID, proto.Size(r))
}

// isContainer reports whether a task is one that Shoal runs from an image.
func isContainer(t spec.TaskSpec) bool { return t.Image != "" && !t.Owner.Foreign() }

// hasRoom refuses a further container of some bytes beyond the limits.
func (o owner) hasRoom(id string, bytes int) error {
	count := 1
	for _, t := range o.st.TasksOfNode(o.node) {
		if t.ByWorker && t.ID != id {
			count, bytes = count+1, bytes+proto.Size(api.Task(t))
		}
	}
	if count > maxOwnTasks || bytes > maxOwnBytes {
		return connect.NewError(connect.CodeResourceExhausted, fmt.Errorf("a worker can have %d containers, with %d MiB of settings "+
			"together: remove some", maxOwnTasks, maxOwnBytes>>20))
	}
	return nil
}

// mayChange checks a change of a task that exists. It puts a network's ID in the place of its name.
func (o owner) mayChange(r *shoalv1.ChangeOwnTaskRequest) error {
	t, err := o.task(api.OwnTaskOf(r))
	switch {
	case err != nil || r.GetStop() != nil:
		return err
	case r.GetStart() != nil:
		return o.mayStart(t)
	case t.Docker == "" || r.GetUpdate().GetAttached() != nil:
		return denied("task %s wasn't created at Docker's socket, so a worker can't change it: run this on a manager", t.Name)
	}
	if c := r.GetConnect(); c != nil {
		c.Network, err = o.mayJoin(t, c.GetNetwork(), c.GetAliases())
	}
	if rename := r.GetRename(); rename != nil {
		for _, a := range t.Attachments {
			if n, gone := o.st.Network(a.Network); gone == nil && err == nil {
				err = o.mayHaveNames(t, n, []string{rename.GetName()})
			}
		}
	}
	return err
}
