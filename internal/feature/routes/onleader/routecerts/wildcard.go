package routecerts

import (
	"github.com/shoalnet/shoal/internal/model/routing"
	"github.com/shoalnet/shoal/internal/state"
	"github.com/shoalnet/shoal/spec"
)

// A host below a wildcard needs no order of its own. That spares the CA's limits, and keeps inner names out of public logs.

// wildcardFor returns the wildcard that a host may share a certificate with. One that has its own keeps that for as long as
// the CA renews it.
func wildcardFor(st *state.State, h state.Host) (w state.Host, ok bool) {
	name := routing.WildcardOf(h.Host)
	if name == "" || !h.Managed() || h.Issuer != "" || h.Challenge != "" || h.Issued != nil && h.Failure == nil {
		return w, false
	}
	return st.Host(name), true
}

// cover returns the wildcard whose certificate a host has or awaits, and false if the host needs its own.
func cover(st *state.State, h state.Host, settings spec.Issuer) (state.Host, bool) {
	w, ok := wildcardFor(st, h)
	issuer := issuerOf(h, settings)
	return w, ok && w.Managed() && issuer != spec.IssuerCluster && issuerOf(w, settings) == issuer && !unorderable(w, settings) &&
		(w.Issued != nil || w.Failure == nil && h.Issued == nil)
}

// covering returns the name of the wildcard of cover, or "".
func (k *Keeper) covering(host string) (name string) {
	k.cfg.Read(func(st *state.State) {
		if w, ok := cover(st, st.Host(host), k.settings(st)); ok {
			name = w.Host
		}
	})
	return name
}
