package onleader

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/http"
	"strings"
	"time"

	"connectrpc.com/connect"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"

	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/internal/api/access"
	"github.com/shoalnet/shoal/internal/diagnosis/advice"
	"github.com/shoalnet/shoal/internal/feature/users/onleader/rights"
	"github.com/shoalnet/shoal/internal/leader"
	"github.com/shoalnet/shoal/internal/leader/once"
	"github.com/shoalnet/shoal/internal/model/calls"
	"github.com/shoalnet/shoal/internal/peer"
	"github.com/shoalnet/shoal/internal/state"
	"github.com/shoalnet/shoal/spec"
)

// This file is where the leader checks each call of a user, and records who changed what.

// actorOf returns who makes a call. Only managers can speak for users.
func (s *Users) actorOf(ctx context.Context, h http.Header) (a access.Actor) {
	c := peer.CallerFrom(ctx)
	if c.Kind == peer.Stranger {
		return access.Actor{Name: "unknown", Source: c.Addr.String()}
	}
	a = access.Of(h)
	s.h.Read(func(st *state.State) {
		n, _ := st.NodeByID(c.ID)
		if c.Kind == peer.Worker {
			a = access.Actor{Name: localName(a.Name), Source: n.Name, Via: a.Via}
		}
		if a.User == "" && a.Name == "" {
			a = access.Actor{Name: "node:" + n.Name, Source: n.Name, Via: access.ViaNode}
		}
	})
	return a
}

// localName returns a name that a worker has given, or "" if that could be a user's.
func localName(name string) string {
	if !strings.Contains(name, ":") {
		return ""
	}
	return name
}

// Login returns the user whom an actor stands for.
func Login(st *state.State, a access.Actor) (spec.User, error) {
	u, ok := st.UserOfKey(a.Key)
	key, _ := u.Key(a.Key)
	switch _, begun := st.Cluster(); {
	case !begun: // a manager that has restarted applies its log only when a leader has confirmed that
		return spec.User{}, connect.NewError(connect.CodeUnavailable, errors.New(
			"this manager has started, and waits for the leader: try again"))
	case !ok || a.User != "" && u.ID != a.User:
		return spec.User{}, connect.NewError(connect.CodeUnauthenticated, errors.New(
			"the cluster doesn't know this key: its user, or the key, was removed: ask an admin for an invitation"))
	case time.Now().UnixMilli() > key.End && key.Credential:
		return spec.User{}, connect.NewError(connect.CodeUnauthenticated, fmt.Errorf("this credential of user %s has "+
			"expired: an admin makes another with %s", u.Name, advice.NewCredential.For(u.Name)))
	case time.Now().UnixMilli() > key.End:
		return spec.User{}, connect.NewError(connect.CodeUnauthenticated, fmt.Errorf("the certificate of user %s has "+
			"expired: an admin makes another invitation with %s", u.Name, advice.Invite.For(u.Name)))
	}
	return u, nil
}

// Interceptor checks the calls of the service Control.
func (s *Users) Interceptor() connect.Interceptor {
	return access.Interceptor{Concerns: needsCheck, Check: s.run}
}

func (s *Users) login(a access.Actor) (u spec.User, err error) {
	s.h.Read(func(st *state.State) { u, err = Login(st, a) })
	return u, err
}

// needsCheck reports whether a call is a user's, or needs an entry in the audit log.
func needsCheck(procedure string, h http.Header) bool {
	return calls.Of(procedure).Has(calls.Audited) || access.Of(h).User != ""
}

// run checks a request, has it carried out, and records it.
func (s *Users) run(
	ctx context.Context, procedure string, h http.Header, request proto.Message, handle access.Handler,
) error {
	a, audited := &leader.Act{Actor: s.actorOf(ctx, h), Deploy: leader.DeployOf(h)}, false
	a.Entry, audited = access.Entry(a.Actor, procedure, request)
	if err := s.h.Verify(); err != nil {
		return err
	}
	if u, _ := s.login(a.Actor); len(u.Quota) > 0 && audited {
		done, err := s.turns.Take(ctx, u.ID)
		if err != nil {
			return err
		}
		defer done()
	}
	var err error
	s.h.Read(func(st *state.State) {
		describe(st, &a.Entry, request)
		// The first try was checked and recorded. Its object may be gone by now.
		a.Once = once.Begin(st, a.Actor, procedure, h, request)
		a.Proposed = a.Once.Repeats()
		if a.User, err = admit(st, a, procedure); err == nil && restricted(a.User, procedure) && !a.Once.Repeats() {
			scope := rights.Of(st, a.User).Knowing(s.lists)
			err = leader.AsError(scope.Check(request))
			a.Private, a.Entry.Stack = scope.Private(), cmp.Or(a.Entry.Stack, stackOfNew(request)) // Check adds labels
		}
	})
	if err == nil {
		err = handle(a.With(ctx), func(m proto.Message) { s.hide(a.User, m) })
	}
	a.Entry.Result, a.Entry.Reason = access.Outcome(err)
	// Without a leader the call is made again.
	if !a.Proposed && connect.CodeOf(err) != connect.CodeUnavailable && (audited || a.Entry.Result == spec.AuditRefused) {
		if failed := s.record(ctx, a.Entry, request); err == nil {
			return failed // nobody gets a token unrecorded
		}
	}
	return err
}

// admit returns the user of a call, if there is one, or why the user's role may not make the call.
func admit(st *state.State, a *leader.Act, procedure string) (spec.User, error) {
	if a.Actor.User == "" {
		return spec.User{}, nil
	}
	u, err := Login(st, a.Actor)
	if err != nil {
		return u, err
	}
	a.Entry.User = u.Name
	return u, access.Admit(u, calls.Of(procedure), a.Entry.Action)
}

// restricted reports whether a user may make a call only for some stacks.
func restricted(u spec.User, procedure string) bool {
	return u.Role == spec.RoleDeploy && calls.Of(procedure).Role == spec.RoleDeploy
}

// hide removes from an answer what a user may not see.
func (s *Users) hide(u spec.User, m proto.Message) {
	if u.ID == "" || u.Role == spec.RoleAdmin {
		return
	}
	access.Hide(m, access.Viewable, access.Own(u, func(id string) (own bool) {
		s.h.Read(func(st *state.State) { own = ownsService(st, u, id) })
		return own
	}))
}

func ownsService(st *state.State, u spec.User, id string) bool {
	v, _ := st.ServiceByID(id)
	return u.Deploys(spec.StackOf(v.Spec.Labels))
}

// Authorize checks a call that a user makes on a node, and records it before it begins.
func (s *Users) Authorize(ctx context.Context, r *shoalv1.AuthorizeRequest) (*shoalv1.AuthorizeResponse, error) {
	methods := shoalv1.File_shoal_v1_shoal_proto.Services().ByName("Node").Methods()
	method := methods.ByName(protoreflect.Name(strings.TrimPrefix(r.Procedure, "/shoal.v1.Node/")))
	if method == nil || r.GetActor().GetUser() == "" {
		return nil, leader.Invalid(fmt.Errorf("the leader doesn't know the call %.80q of a user: upgrade it", r.Procedure))
	}
	request, err := access.NewRequest(method)
	if err == nil {
		err = cmp.Or(proto.Unmarshal(r.Request, request), s.h.Verify())
	}
	if err != nil {
		return nil, err
	}
	a, audited := &leader.Act{Actor: access.ToActor(r.Actor)}, false
	a.Entry, audited = access.Entry(a.Actor, r.Procedure, request)
	resp := &shoalv1.AuthorizeResponse{}
	s.h.Read(func(st *state.State) {
		n, _ := st.NodeByID(r.Node)
		a.Entry.Node = n.Name
		describe(st, &a.Entry, request)
		if logs, ok := request.(*shoalv1.LogsRequest); ok {
			asOneRefusal(st, &a.Entry, logs.Task)
		}
		if a.User, err = admit(st, a, r.Procedure); err != nil {
			return
		}
		if resp.Role = a.User.Role; restricted(a.User, r.Procedure) {
			scope := rights.Of(st, a.User).Knowing(s.lists)
			err = leader.AsError(scope.CheckOnNode(request))
			if _, loads := request.(*shoalv1.ImageLoadRequest); loads {
				resp.Images = scope.Images()
			}
		} else if a.User.Role == spec.RoleDeploy {
			for _, t := range st.TasksOfNode(r.Node) {
				if ownsService(st, a.User, t.Service) {
					resp.Services = append(resp.Services, t.Service)
				}
			}
		}
	})
	a.Entry.Result, a.Entry.Reason = access.Outcome(err)
	if _, forwards := request.(*shoalv1.ForwardRequest); err == nil && audited && !forwards {
		a.Entry.Result, resp.Entry = spec.AuditStarted, a.Entry.ID
	}
	_, reports := request.(*shoalv1.RecordEventRequest) // of another call, whose refusal is recorded
	if a.User.ID != "" && (audited || a.Entry.Result == spec.AuditRefused && !reports) {
		err = cmp.Or(err, s.record(ctx, a.Entry, request))
	}
	return resp, err
}
