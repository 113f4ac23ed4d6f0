package access

import (
	"cmp"
	"crypto/sha256"
	"errors"
	"fmt"
	"strings"
	"time"

	"connectrpc.com/connect"

	"github.com/shoalnet/shoal/api"
	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/internal/model/calls"
	"github.com/shoalnet/shoal/spec"
)

// together is the time in which the repetitions of a forwarded port, or of reading a token, share one entry.
const together = 10 * time.Minute

// DeriveID returns an ID that depends on some words, and that nobody can choose.
func DeriveID(words ...any) string {
	const alphabet = "abcdefghijklmnopqrstuvwxyz234567"
	sum := sha256.Sum256(fmt.Appendf(nil, "%#v", words))
	id := sum[:spec.IDLen]
	for i, b := range id {
		id[i] = alphabet[b&31]
	}
	return string(id)
}

// Entry returns the audit entry of a request, without its result. Its object is as the request names it. audited is
// false if the entry is needed only when the request is refused or changes the state.
func Entry(a Actor, procedure string, request any) (e spec.AuditEntry, audited bool) {
	call := calls.Of(procedure)
	e = spec.AuditEntry{
		ID: spec.NewID(), At: time.Now().UnixMilli(), User: a.Name, Source: a.Source, Via: a.Via,
		Action: call.Action, Object: objectOf(request),
	}
	audited = call.Has(calls.Audited)
	switch r := request.(type) {
	case *shoalv1.CreateBlobRequest:
		e.Action = r.GetBlob().GetKind() + " " + e.Action
	case *shoalv1.ReplaceBlobRequest:
		e.Action, audited = r.GetBlob().GetKind()+" "+e.Action, !r.DryRun
	case *shoalv1.UpdateBlobRequest: // with data, it is how a deploy compares
		e.Action, audited = r.Kind+" "+e.Action, len(r.Data) == 0
	case *shoalv1.RemoveBlobRequest:
		e.Action = r.Kind + " " + e.Action
	case *shoalv1.NoteDeployRequest:
		e.Action, audited = deployAction(r), false
	case *shoalv1.RotateEncryptionRequest:
		audited = !r.Look
	case *shoalv1.InitRequest:
		audited = !r.Solo
	}
	e.Detail = detailOf(request)
	return e, audited
}

// deployAction returns the command that a note belongs to.
func deployAction(r *shoalv1.NoteDeployRequest) string {
	switch {
	case r.GetStep() == api.DeployForget:
		return "stack remove"
	case r.GetRollback():
		return "stack rollback"
	}
	return "stack deploy"
}

// Repeats gives an entry the ID that its repetitions have, if it is of a request that comes often. It reports whether
// it did.
func Repeats(e *spec.AuditEntry, request any) bool {
	switch request.(type) {
	case *shoalv1.ForwardRequest, *shoalv1.ShowTokenRequest, *shoalv1.AttemptRequest:
		e.ID = DeriveID(e.User, e.Source, e.Action, e.Object, e.Detail, e.At/together.Milliseconds())
		return true
	}
	return false
}

// TaskOf returns the ID of the task that a request of the service Node is about, or "".
func TaskOf(request any) string {
	switch r := request.(type) {
	case *shoalv1.ExecRequest:
		return r.GetStart().GetTask()
	case *shoalv1.CopyRequest:
		return r.GetStart().GetTask()
	case interface{ GetTask() string }:
		return r.GetTask()
	}
	return ""
}

func objectOf(request any) string {
	if task := TaskOf(request); task != "" {
		return task
	}
	switch r := request.(type) {
	case *shoalv1.CreateServiceRequest:
		return r.GetSpec().GetName()
	case *shoalv1.CreateAddressRequest:
		return r.GetAddress().GetName()
	case *shoalv1.CreateUserRequest:
		return r.GetUser().GetName()
	case *shoalv1.JoinNodeRequest:
		return r.GetNode().GetName()
	case *shoalv1.LeaveNodeRequest:
		return r.Node
	case *shoalv1.ChangeOwnTaskRequest:
		return api.OwnTaskOf(r)
	case *shoalv1.ChangeOwnNetworkRequest:
		return r.GetCreate().GetName() + r.GetRemove()
	case *shoalv1.NoteDeployRequest:
		return r.GetStack()
	case *shoalv1.ShowFormerDeployRequest:
		return r.GetStack()
	case *shoalv1.ListDeploysRequest:
		return r.GetStack()
	case *shoalv1.ImageSaveRequest:
		return strings.Join(r.Images, " ")
	case interface{ GetBlob() *shoalv1.Blob }:
		return r.GetBlob().GetName()
	case interface{ GetRef() string }:
		return r.GetRef()
	case interface{ GetTarget() string }:
		return r.GetTarget()
	case interface{ GetImage() string }:
		return r.GetImage()
	case interface{ GetName() string }:
		return r.GetName()
	case interface{ GetHost() string }:
		return r.GetHost()
	case interface{ GetRole() string }:
		return r.GetRole()
	}
	return ""
}

// detailOf leaves out arguments and variables, which may be passwords.
func detailOf(request any) string {
	switch r := request.(type) {
	case *shoalv1.ExecRequest:
		if command := r.GetStart().GetCommand(); len(command) > 0 {
			program, _, _ := strings.Cut(command[0], " ")
			return program
		}
		return "attach"
	case *shoalv1.CopyRequest:
		if r.GetStart().GetIn() {
			return "to " + r.GetStart().GetPath()
		}
		return "from " + r.GetStart().GetPath()
	case *shoalv1.ForwardRequest:
		return fmt.Sprintf("port %d", r.Port)
	case *shoalv1.AttemptRequest:
		return fmt.Sprintf("to %.45s port %d/%.4s connect=%t", cmp.Or(r.GetReplica(), r.GetDst()), r.GetDstPort(), r.GetProtocol(), r.GetWhole())
	case *shoalv1.CreateServiceRequest:
		return r.GetSpec().GetTask().GetContainer().GetImage()
	case *shoalv1.CreateTaskRequest:
		return r.GetSpec().GetContainer().GetImage()
	case *shoalv1.ImageTagRequest:
		return r.Name
	case *shoalv1.SetAutolockRequest:
		return fmt.Sprint("autolock=", r.On)
	case *shoalv1.UpdateNetworkRequest:
		return fmt.Sprint("attachable=", r.GetAttachable())
	case *shoalv1.EncryptNetworkRequest:
		return fmt.Sprint("encrypted=", !r.Cancel)
	case *shoalv1.EncryptClusterRequest:
		return fmt.Sprint("encrypt=", !r.Cancel)
	case *shoalv1.AdoptRequest:
		return fmt.Sprintf("with %d containers and %d networks", len(r.Tasks), len(r.Networks))
	case *shoalv1.NoteDeployRequest:
		return fmt.Sprintf("%.10s", r.GetStep())
	case *shoalv1.KillRequest:
		return r.Signal
	case *shoalv1.AcceptInvitationRequest:
		return r.Device
	case *shoalv1.UpdateNodeRequest:
		return strings.TrimSpace(r.GetRole() + " " + r.GetAvailability())
	case *shoalv1.CreateUserRequest:
		text := rightsOf(r.GetUser()) + quotaOf(r.GetUser().GetQuota())
		if r.Credential != nil {
			text += " credential"
		}
		return text
	case *shoalv1.UpdateUserRequest:
		text := rightsOf(r.GetUser())
		if r.Invite {
			text += " invitation"
		}
		if r.Credential != nil {
			text += " credential"
		}
		text += quotaOf(r.SetQuota)
		if len(r.RemoveQuota) > 0 {
			text += " removed quotas: " + strings.Join(r.RemoveQuota, ",")
		}
		if len(r.RemoveKeys) > 0 {
			text += " removed keys: " + strings.Join(r.RemoveKeys, ",")
		}
		return strings.TrimSpace(text)
	}
	return ""
}

func rightsOf(u *shoalv1.User) string {
	return strings.TrimSpace(u.GetRole() + " " + strings.Join(u.GetStacks(), ",") + " " + strings.Join(u.GetGrants(), " "))
}

func quotaOf(q spec.Quota) (text string) {
	for _, kind := range spec.QuotaKinds() {
		if _, has := q[kind]; has {
			text += " " + kind + "=" + q.Amount(kind)
		}
	}
	return text
}

// Outcome returns the result and the reason of an entry whose call ended with err. Only refusals keep their text,
// because other errors may quote a variable.
func Outcome(err error) (result, reason string) {
	switch code := connect.CodeOf(err); {
	case err == nil:
		return spec.AuditOK, ""
	case code == connect.CodePermissionDenied || code == connect.CodeUnauthenticated:
		wire, _ := errors.AsType[*connect.Error](err)
		return spec.AuditRefused, cmp.Or(wire.Message(), code.String())
	default:
		return spec.AuditFailed, strings.ReplaceAll(code.String(), "_", " ")
	}
}
