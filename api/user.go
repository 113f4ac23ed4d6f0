package api

import (
	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/spec"
)

// User is u on the wire, without the hashes of its invitations.
func User(u spec.User) *shoalv1.User {
	out := &shoalv1.User{
		Id: u.ID, Name: u.Name, Role: u.Role, Stacks: u.Stacks, Grants: u.Grants,
		InvitationEndMs: u.InvitationEnd, Version: u.Version, CreatedMs: u.Created, Quota: u.Quota,
	}
	for _, k := range u.Keys {
		out.Keys = append(out.Keys, &shoalv1.UserKey{
			Id: k.ID, Device: k.Device, CreatedMs: k.Created, EndMs: k.End, Credential: k.Credential,
		})
	}
	return out
}

// ToUser returns the name and the rights of a user.
func ToUser(u *shoalv1.User) spec.User {
	return spec.User{Name: u.GetName(), Role: u.GetRole(), Stacks: u.GetStacks(), Grants: u.GetGrants(), Quota: u.GetQuota()}
}

// AuditEntry is e on the wire.
func AuditEntry(e spec.AuditEntry) *shoalv1.AuditEntry {
	return &shoalv1.AuditEntry{
		Id: e.ID, AtMs: e.At, User: e.User, Source: e.Source, Via: e.Via, Node: e.Node, Action: e.Action,
		Object: e.Object, Stack: e.Stack, Detail: e.Detail, Result: e.Result, Reason: e.Reason,
	}
}

// ToAuditEntry is the inverse of AuditEntry.
func ToAuditEntry(e *shoalv1.AuditEntry) spec.AuditEntry {
	return spec.AuditEntry{
		ID: e.GetId(), At: e.GetAtMs(), User: e.GetUser(), Source: e.GetSource(), Via: e.GetVia(), Node: e.GetNode(),
		Action: e.GetAction(), Object: e.GetObject(), Stack: e.GetStack(), Detail: e.GetDetail(),
		Result: e.GetResult(), Reason: e.GetReason(),
	}
}
