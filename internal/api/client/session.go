package client

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"sync/atomic"
	"syscall"
	"time"

	"connectrpc.com/connect"
	"golang.org/x/net/http2"
	"google.golang.org/protobuf/proto"

	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/internal/base/sleep"
	"github.com/shoalnet/shoal/internal/model/calls"
	"github.com/shoalnet/shoal/internal/peer"
	"github.com/shoalnet/shoal/spec"
)

const (
	// patience is how long an agent that has answered before is waited for.
	patience = time.Minute
	// leaderPatience is the same if the agent responds, and has itself waited for a leader.
	leaderPatience = 15 * time.Second
	reAsk          = 100 * time.Millisecond
)

// A CutError says that the agent, or the leader behind it, was lost while it worked
// on a change: it was made or not.
type CutError struct{ Err error }

func (e *CutError) Error() string {
	return fmt.Sprintf("lost the connection to the agent during the request (%s), so the change may or may not have been made: check before you repeat it", Message(e.Err))
}

func (e *CutError) Unwrap() error { return e.Err }

// isCut tells whether it is unknown what came of a call.
func isCut(err error) bool {
	var cut *CutError
	var ce *connect.Error
	return errors.As(err, &cut) || errors.As(err, &ce) && (ce.Meta().Get(peer.UnknownHeader) != "" || ce.Meta().Get(peer.LeftOpenHeader) != "")
}

// tooLong reports whether a call that began at since has waited long enough for an agent or a
// leader. err is its last error.
func tooLong(since time.Time, err error) bool {
	var ce *connect.Error
	if errors.As(err, &ce) && (ce.Meta().Get(peer.NoLeaderHeader) != "" || ce.Meta().Get(peer.LeftOpenHeader) != "") {
		return time.Since(since) > leaderPatience
	}
	return time.Since(since) > patience
}

// IsUnknownOutcome reports whether err leaves it open whether the change was made.
func IsUnknownOutcome(err error) bool {
	var u *unknownError
	return errors.As(err, &u) || isCut(err) || localCut(err) && !neverSent(err) && sent(err)
}

// sent tells whether an error came from a connection, so that a request may have arrived.
func sent(err error) bool {
	var op *net.OpError
	return errors.As(err, &op) || errors.As(err, new(http2.StreamError)) || errors.Is(err, io.ErrUnexpectedEOF) || errors.Is(err, io.EOF)
}

// unknownError is the error of a change of which it could not be learned whether it was made.
type unknownError struct{ text string }

func (e *unknownError) Error() string { return e.text }

// again makes calls outlast an agent that is started anew: those that are repeated
// without harm, and those that were not sent. An agent that has not answered yet is
// not waited for.
type again struct{ answered *atomic.Bool }

func (g again) WrapUnary(next connect.UnaryFunc) connect.UnaryFunc {
	return func(ctx context.Context, req connect.AnyRequest) (connect.AnyResponse, error) {
		for since := time.Now(); ; {
			resp, err := next(ctx, req)
			if err == nil || connect.IsWireError(err) {
				g.answered.Store(true)
				return resp, err
			}
			if sent(err) && !neverSent(err) {
				g.answered.Store(true) // it accepted the connection
			}
			if ctx.Err() != nil || !localCut(err) || !g.answered.Load() {
				return resp, err
			}
			if !neverSent(err) && !calls.Of(req.Spec().Procedure).Has(calls.ClientRetries) {
				return nil, connect.NewError(connect.CodeUnavailable, &CutError{err})
			}
			if time.Since(since) > patience || !sleep.For(ctx, reAsk) {
				return resp, err
			}
		}
	}
}

func (g again) WrapStreamingClient(next connect.StreamingClientFunc) connect.StreamingClientFunc {
	return next
}

func (g again) WrapStreamingHandler(next connect.StreamingHandlerFunc) connect.StreamingHandlerFunc {
	return next
}

// settle makes changes outlast an agent or a leader that is lost while it works on them: it repeats
// them under the same ID.
type settle struct{}

func (settle) WrapUnary(next connect.UnaryFunc) connect.UnaryFunc {
	return func(ctx context.Context, req connect.AnyRequest) (connect.AnyResponse, error) {
		if !calls.Changes(req.Spec().Procedure) {
			return next(ctx, req)
		}
		sent, callerRepeats := time.Now(), identify(ctx, req)
		resp, err := next(ctx, req)
		if !isCut(err) || callerRepeats {
			return resp, err
		}
		unknown := err
		for since := time.Now(); !tooLong(since, err) && sleep.For(ctx, reAsk) && !forgotten(sent); {
			resp, err = next(ctx, req)
			switch {
			case err == nil:
				return resp, nil
			case !isCut(err) && !IsRetryable(err):
				return nil, afterCut(err)
			}
		}
		return nil, unknown
	}
}

func (settle) WrapStreamingClient(next connect.StreamingClientFunc) connect.StreamingClientFunc {
	return next
}

func (settle) WrapStreamingHandler(next connect.StreamingHandlerFunc) connect.StreamingHandlerFunc {
	return next
}

// neverSent tells that there was nobody to send a call to, for the moment.
func neverSent(err error) bool {
	var op *net.OpError
	return errors.As(err, &op) && op.Op == "dial" && !errors.Is(err, syscall.EACCES)
}

// IsRetryable reports whether err means that an agent or the leader is unreachable at the
// moment, so that the same call may succeed later.
func IsRetryable(err error) bool { return err != nil && away(err) }

// afterCut returns the error of a repeated change, with its code, as one whose outcome is unknown. The
// first try may have made the change, whatever has kept the repetition from making it.
func afterCut(err error) error {
	if err == nil || isCut(err) {
		return err
	}
	open := connect.NewWireError(connect.CodeOf(err), fmt.Errorf(
		"%s; the answer to an earlier try was lost, so the change may or may not have been made", Message(err)))
	open.Meta().Set(peer.UnknownHeader, "1")
	return open
}

// sure is repeat for a change whose error says nothing about earlier tries.
func sure[T any](ctx context.Context, call func(context.Context) (T, error)) (v T, cut bool, err error) {
	if v, cut, err = repeat(ctx, call); cut {
		err = afterCut(err)
	}
	return v, cut, err
}

// repeat makes a call that may be made twice, until it gets an answer or has waited too long. cut reports
// whether the answer to an earlier try was lost.
func repeat[T any](ctx context.Context, call func(context.Context) (T, error)) (v T, cut bool, err error) {
	ctx = oneChange(ctx)
	for since := time.Now(); ; {
		v, err = call(ctx)
		if !isCut(err) && (!cut || !IsRetryable(err)) {
			return v, cut, err
		}
		cut = true
		if tooLong(since, err) || !sleep.For(ctx, reAsk) || forgotten(since) {
			return v, cut, err
		}
	}
}

// unknown is the error of a change of which it could not be learned whether it was
// made, after all patience or as the user had enough. look finds what it would have
// made.
func (c *Client) unknown(ctx context.Context, err error, what, see string, look func(context.Context) error) error {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), 5*time.Second)
	defer cancel()
	lerr := look(ctx)
	switch {
	case lerr == nil:
		return &unknownError{fmt.Sprintf("%s: %s exists: see '%s'", Message(err), what, see)}
	case connect.CodeOf(lerr) == connect.CodeNotFound:
		return &unknownError{fmt.Sprintf("%s: %s was not created, or was removed since", Message(err), what)}
	}
	return &unknownError{fmt.Sprintf("%s: it is unknown whether %s was created: check with '%s' when the agent is back", Message(err), what, see)}
}

// create makes an object, once, whatever happens to the agent meanwhile: the ID in
// its request is its own, whichever call of it is the one that is heard.
func create[Q, A any](ctx context.Context, c *Client, what, see string, msg *Q,
	call func(context.Context, *Q) (*A, error), look func(context.Context) error,
) (*A, error) {
	resp, cut, err := repeat(ctx, func(ctx context.Context) (*A, error) { return call(ctx, msg) })
	switch {
	case err == nil:
		return resp, nil
	case cut && (isCut(err) || IsRetryable(err)) || ctx.Err() != nil:
		return nil, c.unknown(ctx, err, what, see, look)
	case cut && connect.CodeOf(err) != connect.CodeAlreadyExists: // the leader says that only if no try succeeded
		return nil, afterCut(err)
	}
	return nil, err
}

// CreateService creates a service. It retries if the agent or the leader restarts, and never
// creates the service twice.
func (c *Client) CreateService(ctx context.Context, s *shoalv1.ServiceSpec) (*shoalv1.Service, error) {
	return c.CreateServiceBy(ctx, &shoalv1.CreateServiceRequest{Spec: s})
}

// CreateServiceBy is CreateService for a whole request.
func (c *Client) CreateServiceBy(ctx context.Context, req *shoalv1.CreateServiceRequest) (*shoalv1.Service, error) {
	req.Id = spec.NewID()
	s := req.GetSpec()
	look := func(ctx context.Context) error {
		_, err := c.Services(ctx, req.Id)
		return err
	}
	made, err := create(ctx, c, "service "+s.GetName(), "shoal svc ps "+s.GetName(), req, c.Control.CreateService, look)
	return made.GetService(), err
}

// CreateTask creates a task, with retries like CreateService.
func (c *Client) CreateTask(ctx context.Context, req *shoalv1.CreateTaskRequest) (*shoalv1.Task, error) {
	req.Id = spec.NewID()
	look := func(ctx context.Context) error {
		_, err := c.Tasks(ctx, &shoalv1.ListTasksRequest{Refs: []string{req.Id}, All: true})
		return err
	}
	made, err := create(ctx, c, "task "+cmp.Or(req.Name, req.Id), "shoal ps -a", req, c.Control.CreateTask, look)
	return made.GetTask(), err
}

// CreateNetwork creates a network, with retries like CreateService.
func (c *Client) CreateNetwork(ctx context.Context, req *shoalv1.CreateNetworkRequest) (*shoalv1.Network, error) {
	req.Id = spec.NewID()
	look := func(ctx context.Context) error {
		_, _, err := c.Networks(ctx, req.Id)
		return err
	}
	made, err := create(ctx, c, "network "+req.Name, "shoal net ls", req, c.Control.CreateNetwork, look)
	return made.GetNetwork(), err
}

// UpdateService changes a service. Of a change whose answer was lost, which another
// try finds made, it is the answer.
func (c *Client) UpdateService(ctx context.Context, req *shoalv1.UpdateServiceRequest) (*shoalv1.Service, error) {
	resp, cut, err := sure(ctx, func(ctx context.Context) (*shoalv1.UpdateServiceResponse, error) {
		return c.Control.UpdateService(ctx, req)
	})
	if err == nil {
		return resp.Service, nil
	}
	if !cut {
		return nil, err
	}
	if now, lerr := c.Services(ctx, req.Ref); lerr == nil && len(now) == 1 && connect.CodeOf(err) == connect.CodeAborted && now[0].Version > req.Version {
		want := proto.CloneOf(req.Spec)
		if req.Replicas != nil && want != nil {
			want.Replicas = *req.Replicas
		}
		if proto.Equal(now[0].Spec, want) || hasCanary(now[0], req) {
			return now[0], nil
		}
		return nil, &unknownError{fmt.Sprintf("lost the connection to the agent during the update; service %s has changed, by this command or another: check with 'shoal svc inspect %s'", req.Ref, req.Ref)}
	}
	return nil, err
}

// remove makes a call that takes something away. What is gone after a call whose
// answer was lost was taken away by that.
func remove[T any](ctx context.Context, call func(context.Context) (T, error)) error {
	_, cut, err := sure(ctx, call)
	if cut && connect.CodeOf(err) == connect.CodeNotFound {
		return nil
	}
	return err
}

// RemoveService removes a service. One that is gone after a call whose answer was
// lost was removed by that.
func (c *Client) RemoveService(ctx context.Context, ref string) error {
	// By its ID: when the call is repeated, another service may have the name.
	found, err := c.Services(ctx, ref)
	if err != nil {
		return err
	}
	if len(found) == 1 {
		ref = found[0].GetId()
	}
	_, err = c.removeService(ctx, ref)
	return err
}

// removeService returns the names of the nodes that haven't confirmed the removal.
func (c *Client) removeService(ctx context.Context, id string) (behind []string, _ error) {
	err := remove(ctx, func(ctx context.Context) (*shoalv1.RemoveServiceResponse, error) {
		resp, err := c.Control.RemoveService(ctx, &shoalv1.RemoveServiceRequest{Ref: id})
		behind = resp.GetBehind()
		return resp, err
	})
	return behind, err
}

// StartTask has a task run again. It may be asked for twice: the run in the request is made
// once.
func (c *Client) StartTask(ctx context.Context, req *shoalv1.StartTaskRequest) (*shoalv1.Task, error) {
	resp, _, err := sure(ctx, func(ctx context.Context) (*shoalv1.StartTaskResponse, error) {
		return c.Control.StartTask(ctx, req)
	})
	if err != nil {
		return nil, err
	}
	return resp.Task, nil
}

// RenameTask gives a task another name. One that has it after a call whose answer was lost
// has it by that.
func (c *Client) RenameTask(ctx context.Context, id, name string) error {
	_, cut, err := sure(ctx, func(ctx context.Context) (*shoalv1.RenameTaskResponse, error) {
		return c.Control.RenameTask(ctx, &shoalv1.RenameTaskRequest{Ref: id, Name: name})
	})
	if err != nil && cut {
		if ts, lerr := c.Tasks(ctx, &shoalv1.ListTasksRequest{Refs: []string{id}, All: true}); lerr == nil && len(ts) == 1 && ts[0].Name == name {
			return nil
		}
	}
	return err
}

// UpdateTask changes the limits and the restart policy of a task.
func (c *Client) UpdateTask(ctx context.Context, req *shoalv1.UpdateTaskRequest) error {
	_, _, err := sure(ctx, func(ctx context.Context) (*shoalv1.UpdateTaskResponse, error) {
		return c.Control.UpdateTask(ctx, req)
	})
	return err
}

// StopTask asks for a task's end. See RemoveService.
func (c *Client) StopTask(ctx context.Context, req *shoalv1.StopTaskRequest) error {
	if !spec.IsID(req.GetRef()) {
		found, err := c.Tasks(ctx, &shoalv1.ListTasksRequest{Refs: []string{req.GetRef()}, All: true})
		if err != nil {
			return err
		}
		if len(found) == 1 {
			req = proto.CloneOf(req)
			req.Ref = found[0].GetId()
		}
	}
	return remove(ctx, func(ctx context.Context) (*shoalv1.StopTaskResponse, error) {
		return c.Control.StopTask(ctx, req)
	})
}
