package onleader

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"google.golang.org/protobuf/reflect/protoreflect"

	"github.com/shoalnet/shoal/api"
	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/internal/api/access"
	"github.com/shoalnet/shoal/internal/feature/users/onleader/rights"
	"github.com/shoalnet/shoal/internal/leader"
	"github.com/shoalnet/shoal/internal/peer"
	"github.com/shoalnet/shoal/internal/state"
	"github.com/shoalnet/shoal/spec"
)

// Limits of the entries that come without a change, each of which is written to all managers' disks.
const (
	refusalRate  = 20 // a second, of one account; further refusals wait
	refusalBurst = 200
	maxRecorded  = 1000 // in one request of a node
)

// accountOf returns whose share of the log an entry takes. Refusals have their own, so they push out no changes.
func accountOf(e spec.AuditEntry) string {
	who, _, _ := strings.Cut(e.User, ".") // all replicas of a service share one
	if !strings.HasPrefix(who, "task:") {
		who = e.User
	}
	if e.Result == spec.AuditRefused {
		return who + " refused"
	}
	return who
}

// Audited returns a command with the audit entry of the call that proposes it.
func Audited(ctx context.Context, c state.Command) state.Command {
	if a := leader.ActOf(ctx); a != nil && c.RecordAudit == nil {
		e := a.Entry.Clipped()
		c.Audit, a.Proposed = &state.AuditRecord{Entry: e, Account: accountOf(e)}, true
	}
	return c
}

// record adds the entry of a request to the audit log, and returns when the managers have it.
func (s *Users) record(ctx context.Context, e spec.AuditEntry, request any) error {
	e = e.Clipped()
	needed := true
	s.h.Read(func(st *state.State) {
		if e.Result == spec.AuditOK && access.Repeats(&e, request) {
			_, there := st.AuditEntry(e.ID)
			needed = !there
		}
	})
	if !needed {
		return nil
	}
	ctx = context.WithoutCancel(ctx) // a caller who hangs up is recorded, too
	if e.Result == spec.AuditRefused && !s.refusals.Take(ctx, accountOf(e), refusalRate, refusalBurst) {
		return nil
	}
	records := []state.AuditRecord{{Entry: e, Account: accountOf(e)}}
	_, err := s.h.Propose(ctx, state.Command{RecordAudit: &state.RecordAudit{Entries: records}})
	if errors.Is(err, state.ErrLevel) { // the log of one of the first releases, before its migration
		return nil
	}
	return err
}

// RecordAudit takes the entries of what happened on a node, and the results of the calls that Authorize has recorded.
func (s *Users) RecordAudit(ctx context.Context, req *shoalv1.RecordAuditRequest) (*shoalv1.RecordAuditResponse, error) {
	if len(req.Entries) > maxRecorded {
		return nil, leader.Invalid(fmt.Errorf("a node may send %d audit entries at once", maxRecorded))
	}
	worker, cmd := peer.CallerFrom(ctx).Kind == peer.Worker, &state.RecordAudit{}
	err := s.h.Answer(func(st *state.State) error {
		n, _ := st.NodeByID(req.Node)
		for _, in := range req.Entries {
			e := api.ToAuditEntry(in)
			e.Node, e.At = n.Name, min(e.At, time.Now().UnixMilli())
			if kind, _, _ := strings.Cut(e.Action, " "); e.Stack == "" {
				e.Stack = stackOfStored(st, kind, e.Object)
			}
			r := state.AuditRecord{Entry: e.Clipped(), Account: accountOf(e.Clipped())}
			old, there := st.AuditEntry(r.Entry.ID)
			switch {
			case e.ID == "":
				continue
			case there && (old.Result != spec.AuditStarted || old.Node != n.Name), !there && e.User == "":
				continue
			case !there && worker && localName(e.User) == "":
				continue
			case worker: // it could make up any number of names
				r.Account = "node:" + n.ID
			}
			cmd.Entries = append(cmd.Entries, r)
		}
		return nil
	})
	if err == nil && len(cmd.Entries) > 0 {
		if err = s.h.Reports.Spend(ctx, req.Node); err == nil {
			_, err = s.h.Propose(ctx, state.Command{RecordAudit: cmd})
		}
	}
	return &shoalv1.RecordAuditResponse{}, err
}

// ListAudit returns the audit log. Users other than admins get their own entries, and those of their stacks.
func (s *Users) ListAudit(ctx context.Context, r *shoalv1.ListAuditRequest) (*shoalv1.ListAuditResponse, error) {
	u, resp := leader.UserOf(ctx), &shoalv1.ListAuditResponse{}
	err := s.h.Answer(func(st *state.State) error {
		for _, e := range st.Audit() {
			sees := u.ID == "" || u.Role == spec.RoleAdmin || e.User == u.Name && e.At >= u.Created || u.Deploys(e.Stack)
			if sees && e.At >= r.SinceMs && (r.UntilMs == 0 || e.At <= r.UntilMs) {
				resp.Entries = append(resp.Entries, api.AuditEntry(e))
			}
		}
		return nil
	})
	return resp, err
}

// describe gives an entry the name and the stack of its object, which the request may have named by an ID.
func describe(st *state.State, e *spec.AuditEntry, request any) {
	name, stack := "", stackOfNew(request)
	kind, _, _ := strings.Cut(e.Action, " ")
	if tag, ok := request.(*shoalv1.ImageTagRequest); ok {
		stack = stackOfStored(st, kind, tag.Name)
	}
	stack = cmp.Or(stack, stackOfStored(st, kind, e.Object))
	if access.TaskOf(request) != "" {
		kind = "task"
	} else if strings.HasSuffix(e.Action, "connect") {
		kind = "service"
	} else if strings.HasSuffix(e.Action, " create") {
		kind = ""
	}
	switch kind {
	case "service":
		v, _ := st.Service(e.Object)
		name, stack = v.Spec.Name, spec.StackOf(v.Spec.Labels)
		if r, ok := request.(*shoalv1.UpdateServiceRequest); ok {
			e.Detail = updateDetail(v, r)
		}
	case "task":
		t, _ := st.Task(e.Object)
		v, _ := st.ServiceByID(t.Service)
		name, stack = t.Name, spec.StackOf(v.Spec.Labels)
	case "network":
		n, _ := st.Network(e.Object)
		name, stack = n.Name, spec.StackOf(n.Labels)
	case "secret", "config":
		b, _ := st.Blob(spec.BlobKind(kind), e.Object)
		name, stack = b.Name, spec.StackOf(b.Labels)
	case "stack":
		stack = e.Object
	case "node":
		n, _ := st.Node(e.Object)
		name = n.Name
	case "address":
		a, _ := st.Address(e.Object)
		name = a.Name
	case "user":
		u, _ := st.User(e.Object)
		name = u.Name
	}
	e.Object, e.Stack = cmp.Or(name, e.Object), stack
}

// stackOfStored returns the stack of a volume, or of the first of some images that has one. It returns "" for other kinds.
func stackOfStored(st *state.State, kind, names string) (stack string) {
	for name := range strings.FieldsSeq(names) {
		switch {
		case stack == "" && kind == "volume":
			stack = rights.StackOfVolume(st, name)
		case stack == "" && kind == "image":
			stack = rights.StackOfImage(st, name)
		}
	}
	return stack
}

// logsTogether is the time in which the refused logs of one service's tasks share an entry.
const logsTogether = 10 * time.Second

// asOneRefusal makes the entry for a task's logs one for its service's, because a command asks for each task.
func asOneRefusal(st *state.State, e *spec.AuditEntry, task string) {
	t, _ := st.TaskByID(task)
	if v, ok := st.ServiceByID(t.Service); ok {
		e.Object, e.Node = v.Spec.Name, ""
		e.ID = access.DeriveID(e.User, e.Source, e.Action, v.ID, e.At/logsTogether.Milliseconds())
	}
}

// stackOfNew returns the stack of the object that a request creates, or "".
func stackOfNew(request any) string {
	switch r := request.(type) {
	case *shoalv1.CreateServiceRequest:
		return spec.StackOf(r.GetSpec().GetLabels())
	case *shoalv1.CreateNetworkRequest:
		return spec.StackOf(r.Labels)
	case *shoalv1.CreateBlobRequest:
		return spec.StackOf(r.GetBlob().GetLabels())
	case *shoalv1.VolumeCreateRequest:
		return spec.StackOf(r.Labels)
	}
	return ""
}

// updateDetail says what an update changes: the names of fields, and of values only the image and the replicas.
func updateDetail(v spec.Service, r *shoalv1.UpdateServiceRequest) string {
	var words []string
	if r.Spec != nil {
		words = changedFields(api.ServiceSpec(v.Spec).ProtoReflect(), r.Spec.ProtoReflect())
	}
	if r.Replicas != nil {
		words = append(words, fmt.Sprint("replicas=", *r.Replicas))
	}
	for word, asked := range map[string]bool{
		"rollback": r.Rollback, "promote": r.Promote, "rebalance": r.Rebalance, "canary": r.Canary != nil, "run": r.GetRun(),
	} {
		if asked {
			words = append(words, word)
		}
	}
	slices.Sort(words)
	return strings.Join(words, ", ")
}

func changedFields(old, next protoreflect.Message) (out []string) {
	fields := next.Descriptor().Fields()
	for i := range fields.Len() {
		f := fields.Get(i)
		switch name := string(f.Name()); {
		case name == "docker" || old.Get(f).Equal(next.Get(f)):
		case name == "task" || name == "container":
			out = append(out, changedFields(old.Get(f).Message(), next.Get(f).Message())...)
		case name == "image" || name == "replicas":
			out = append(out, name+"="+next.Get(f).String())
		default:
			out = append(out, name)
		}
	}
	return out
}
