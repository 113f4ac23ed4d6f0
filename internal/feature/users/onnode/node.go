package onnode

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"sync"

	"connectrpc.com/connect"
	"google.golang.org/protobuf/proto"

	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/internal/api/access"
	"github.com/shoalnet/shoal/internal/api/client"
	"github.com/shoalnet/shoal/internal/model/calls"
	"github.com/shoalnet/shoal/internal/runtime"
	"github.com/shoalnet/shoal/spec"
)

// Interceptor checks and records the calls that this node carries out. find returns a task of the node, and may be nil.
func (g *Gate) Interceptor(find func(id string) (spec.Task, spec.TaskStatus, bool)) connect.Interceptor {
	return access.Interceptor{Concerns: concerns, Check: checker{g, find}.run}
}

type checker struct {
	g    *Gate
	find func(id string) (spec.Task, spec.TaskStatus, bool)
}

// concerns reports whether a call needs a check or an entry. The service Local has no call that users make and that
// the leader has to see.
func concerns(procedure string, h http.Header) bool {
	return calls.Of(procedure).Has(calls.Audited) ||
		access.Of(h).User != "" && strings.HasPrefix(procedure, "/shoal.v1.Node/")
}

// run checks a request, has it carried out, and records it.
func (c checker) run(
	ctx context.Context, procedure string, h http.Header, request proto.Message, handle access.Handler,
) error {
	ctx, call, err := c.begin(ctx, procedure, h, request)
	if err != nil {
		return err
	}
	err = handle(ctx, call.sending)
	call.end(err)
	return err
}

// call is one that has begun.
type call struct {
	g    *Gate
	hide func(proto.Message) // nil: the caller sees all

	mu     sync.Mutex
	entry  spec.AuditEntry // without an ID, its end isn't recorded
	failed bool            // an answer said so
}

func (c checker) begin(
	ctx context.Context, procedure string, h http.Header, request proto.Message,
) (context.Context, *call, error) {
	a, out := access.Of(h), &call{g: c.g}
	if a.User == "" {
		out.entry = c.started(a, procedure, request)
		return ctx, out, nil
	}
	body, err := proto.Marshal(withoutData(request))
	if err != nil {
		return nil, nil, connect.NewError(connect.CodeInvalidArgument, err)
	}
	req := &shoalv1.AuthorizeRequest{Node: c.g.cfg.Self().NodeID, Actor: a.Wire(), Procedure: procedure, Request: body}
	verdict, err := c.g.managers.Authorize(ctx, req)
	if err != nil {
		return nil, nil, connect.NewError(connect.CodeOf(err), errors.New(client.Message(err)))
	}
	out.entry.ID, out.entry.Action = verdict.Entry, calls.Of(procedure).Action
	if verdict.Role != spec.RoleAdmin && calls.Of(procedure).Role == spec.RoleView {
		own := access.Own(spec.User{}, func(id string) bool { return slices.Contains(verdict.Services, id) })
		out.hide = func(m proto.Message) { access.Hide(m, access.Viewable, own) }
	}
	if verdict.Images != nil {
		ctx = runtime.CheckNames(ctx, func(name string) error {
			err := access.MayName(verdict.Images, name)
			if err != nil {
				out.about(name)
			}
			return err
		})
	}
	// Each user has sessions of their own, which nobody else can signal.
	switch r := request.(type) {
	case *shoalv1.SignalRequest:
		r.Id = a.User + "/" + r.Id
	case *shoalv1.ExecRequest:
		if start := r.GetStart(); start.GetId() != "" {
			start.Id = a.User + "/" + start.Id
		}
	}
	return ctx, out, nil
}

// withoutData returns a request without the part of an archive that it has.
func withoutData(request proto.Message) proto.Message {
	m := proto.Clone(request).ProtoReflect()
	if f := m.Descriptor().Fields().ByName("data"); f != nil {
		m.Clear(f)
	}
	return m.Interface()
}

// started records a call that root makes. It returns the entry if the call's end is to be recorded, too.
func (c checker) started(a access.Actor, procedure string, request proto.Message) spec.AuditEntry {
	e, audited := access.Entry(a, procedure, request)
	if !audited {
		return spec.AuditEntry{}
	}
	if e.User == "" { // the caller gave no name
		e.User = "unix:unknown"
	}
	if c.find != nil {
		if t, _, ok := c.find(access.TaskOf(request)); ok {
			e.Object, e.Stack = t.Name, spec.StackOf(t.Spec.Labels)
		}
	}
	if access.Repeats(&e, request) {
		e.Result = spec.AuditOK
		c.g.record(e)
		return spec.AuditEntry{}
	}
	e.Result = spec.AuditStarted
	c.g.record(e)
	return e
}

// sending sees each answer before it is sent.
func (c *call) sending(m proto.Message) {
	if c.hide != nil {
		c.hide(m)
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	switch r := m.(type) {
	case *shoalv1.ExecResponse:
		if code := r.GetExitCode(); code != 0 {
			c.entry.Reason = fmt.Sprint("exit status ", code)
		}
	case *shoalv1.CopyResponse:
		c.failed = c.failed || r.GetFailed() != ""
	case *shoalv1.ImageLoadResponse:
		c.entry.Object, c.entry.Reason = strings.Join(r.Images, " "), "loaded "+strings.Join(r.Images, ", ")
	}
}

// about gives the call the object that its request didn't name.
func (c *call) about(object string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.entry.Object = object
}

func (c *call) end(err error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.entry.ID == "" {
		return
	}
	if c.entry.Result = spec.AuditOK; c.failed {
		c.entry.Result = spec.AuditFailed
	}
	if err != nil {
		c.entry.Result, c.entry.Reason = access.Outcome(err)
	}
	c.g.record(c.entry)
}
