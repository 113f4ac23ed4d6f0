package api

import (
	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/spec"
	"time"
)

// Address returns a floating address as on the wire.
func Address(a spec.Address) *shoalv1.Address {
	out := &shoalv1.Address{
		Id: a.ID, Name: a.Name, Labels: a.Labels, Announce: a.Announce, Interface: a.Interface,
		FailoverAfterMs: a.FailoverAfter.Milliseconds(), CommandTimeoutMs: a.CommandTimeout.Milliseconds(),
		Constraints: a.Constraints, MoveTo: a.MoveTo, Moves: a.Moves, Version: a.Version, CreatedMs: a.Created,
	}
	for _, ip := range a.Addrs {
		out.Addrs = append(out.Addrs, ip.String())
	}
	return out
}

// ToAddress returns the floating address that a message stands for.
func ToAddress(in *shoalv1.Address) (spec.Address, error) {
	addrs, err := Addrs("address", in.GetAddrs())
	return spec.Address{
		ID: in.GetId(), Name: in.GetName(), Labels: in.GetLabels(), Addrs: addrs, Announce: in.GetAnnounce(),
		FailoverAfter:  time.Duration(in.GetFailoverAfterMs()) * time.Millisecond,
		CommandTimeout: time.Duration(in.GetCommandTimeoutMs()) * time.Millisecond,
		Interface:      in.GetInterface(), Constraints: in.GetConstraints(), MoveTo: in.GetMoveTo(), Moves: in.GetMoves(),
		Version: in.GetVersion(), Created: in.GetCreatedMs(),
	}, err
}
