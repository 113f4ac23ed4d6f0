package api

import (
	"fmt"
	"math"
	"net/netip"

	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/spec"
)

// Outside is o on the wire, or nil for nil.
func Outside(o *spec.Outside) *shoalv1.Outside {
	if o == nil {
		return nil
	}
	out := &shoalv1.Outside{KeepsReplicas: o.KeepsReplicas, SameFrom: o.SameFrom, SameTo: o.SameTo, Nodes: o.Nodes}
	for _, s := range o.Servers {
		w := &shoalv1.Outside_Server{Backend: s.Backend, Addr: s.Addr.String(), Port: uint32(s.Port),
			Health: s.Health, Message: s.Message, Leaving: s.Leaving, Via: s.Via}
		for _, on := range s.StandIns {
			w.StandIns = append(w.StandIns, &shoalv1.Outside_StandIn{Network: on.Network, Addr: on.Addr.String()})
		}
		out.Servers = append(out.Servers, w)
	}
	for _, f := range o.Failed {
		out.FailedLookups = append(out.FailedLookups, &shoalv1.Outside_FailedLookup{Backend: f.Backend, Message: f.Message})
	}
	return out
}

// ToOutside is the inverse of Outside.
func ToOutside(o *shoalv1.Outside) (*spec.Outside, error) {
	if o == nil {
		return nil, nil
	}
	out := &spec.Outside{KeepsReplicas: o.GetKeepsReplicas(), SameFrom: o.GetSameFrom(), SameTo: o.GetSameTo(), Nodes: o.GetNodes()}
	for _, w := range o.GetServers() {
		addr, err := netip.ParseAddr(w.GetAddr())
		port := w.GetPort()
		if err != nil || port > math.MaxUint16 {
			return nil, fmt.Errorf("backend %s: address %q or port %d is invalid", w.GetBackend(), w.GetAddr(), port)
		}
		s := spec.OutsideServer{Backend: w.GetBackend(), Addr: addr, Port: uint16(port),
			Health: w.GetHealth(), Message: w.GetMessage(), Leaving: w.GetLeaving(), Via: w.GetVia()}
		for _, on := range w.GetStandIns() {
			if addr, err = netip.ParseAddr(on.GetAddr()); err != nil {
				return nil, fmt.Errorf("backend %s: stand-in address: %w", s.Backend, err)
			}
			s.StandIns = append(s.StandIns, spec.StandIn{Network: on.GetNetwork(), Addr: addr})
		}
		out.Servers = append(out.Servers, s)
	}
	for _, f := range o.GetFailedLookups() {
		out.Failed = append(out.Failed, spec.FailedLookup{Backend: f.GetBackend(), Message: f.GetMessage()})
	}
	return out, nil
}
