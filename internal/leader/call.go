package leader

import (
	"context"
	"net/http"
	"strconv"
	"strings"

	"github.com/shoalnet/shoal/api"
	"github.com/shoalnet/shoal/internal/api/access"
	"github.com/shoalnet/shoal/internal/leader/once"
	"github.com/shoalnet/shoal/internal/state"
	"github.com/shoalnet/shoal/spec"
)

// An Act is one call of the service Control.
type Act struct {
	Actor    access.Actor
	User     spec.User // zero: the actor has the rights of a node
	Entry    spec.AuditEntry
	Proposed bool // the entry went into the log with a command
	Once     *once.Call
	Deploy   *state.DeployRef // that the call belongs to, or nil
	Private  []state.Private  // names that the call's command makes private
}

type actKey struct{}

// With returns a context that belongs to the call.
func (a *Act) With(ctx context.Context) context.Context { return context.WithValue(ctx, actKey{}, a) }

// ActOf returns the call that a context belongs to, or nil.
func ActOf(ctx context.Context) *Act {
	a, _ := ctx.Value(actKey{}).(*Act)
	return a
}

// UserOf returns the user who makes a call. It is zero for the calls of nodes.
func UserOf(ctx context.Context) spec.User {
	if a := ActOf(ctx); a != nil {
		return a.User
	}
	return spec.User{}
}

// CallOf returns the call with an ID that a context belongs to, or nil.
func CallOf(ctx context.Context) *once.Call {
	if a := ActOf(ctx); a != nil {
		return a.Once
	}
	return nil
}

// FirstResult returns the result of an earlier try of a call. A handler needs it if it looks at the state before it
// proposes, because the state has changed since that try. Otherwise Propose returns the same.
func FirstResult(ctx context.Context) (r state.Result, repeated bool) {
	if c := CallOf(ctx); c.Repeats() {
		return *c.First, true
	}
	return state.Result{}, false
}

// Noting returns a command whose result has a text as its Note. For a repeated call, that is the first try's text.
func Noting(text string, c state.Command) state.Command {
	c.Request = &state.Request{Note: text}
	return c
}

// RequestHeader is the ID of what a call is to create: made twice, it creates one. A change that has it
// may be sent again.
const RequestHeader = "Shoal-Request"

// RequestID is the ID of what a call is to create: the one that its client chose, to be
// able to ask again even when its own agent has ended, else the forwarder's.
func RequestID(asked string, h http.Header) string {
	if spec.IsID(asked) {
		return asked
	}
	if id := h.Get(RequestHeader); spec.IsID(id) {
		return id
	}
	return spec.NewID()
}

// DeployOf returns the deploy that a call's header names, or nil.
func DeployOf(h http.Header) *state.DeployRef {
	stack, number, found := strings.Cut(h.Get(api.DeployHeader), "/")
	if !found {
		return nil
	}
	n, _ := strconv.Atoi(number) // no deploy has the number 0
	return &state.DeployRef{Stack: Cut(stack, MaxSaid), Number: n}
}

// Unattributed returns a context for the leader's own commands during a call.
func Unattributed(ctx context.Context) context.Context { return (*Act)(nil).With(ctx) }
