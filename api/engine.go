package api

import (
	"cmp"

	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/spec"
)

func askedNetwork(a *spec.AskedNetwork) *shoalv1.AskedNetwork {
	if a == nil {
		return nil
	}
	return &shoalv1.AskedNetwork{Attachable: a.Attachable, Options: a.Options, BareSubnets: a.BareSubnets}
}

// ToAskedNetwork converts what was asked for of a network; nil of nil.
func ToAskedNetwork(a *shoalv1.AskedNetwork) *spec.AskedNetwork {
	if a == nil {
		return nil
	}
	return &spec.AskedNetwork{Attachable: a.GetAttachable(), Options: a.GetOptions(), BareSubnets: a.GetBareSubnets()}
}

// OwnTaskOf returns the ID of the task that a request changes, or the name of the one that it creates.
func OwnTaskOf(r *shoalv1.ChangeOwnTaskRequest) string {
	return cmp.Or(r.GetStop().GetRef(), r.GetStart().GetRef(), r.GetRename().GetRef(), r.GetUpdate().GetRef(),
		r.GetConnect().GetTarget(), r.GetDisconnect().GetTarget(), r.GetCreate().GetName())
}
