package api

import (
	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/spec"
)

func nameScope(n spec.NameScope) *shoalv1.NameScope {
	if n.Equal(spec.NameScope{}) {
		return nil
	}
	out := &shoalv1.NameScope{Stack: n.Stack, Kept: n.Kept}
	for _, p := range n.Private {
		out.Private = append(out.Private, &shoalv1.NameScope_Private{Network: p.Network, Name: p.Name})
	}
	return out
}

func toNameScope(n *shoalv1.NameScope) spec.NameScope {
	out := spec.NameScope{Stack: n.GetStack(), Kept: n.GetKept()}
	for _, p := range n.GetPrivate() {
		out.Private = append(out.Private, spec.PrivateName{Network: p.GetNetwork(), Name: p.GetName()})
	}
	return out
}
