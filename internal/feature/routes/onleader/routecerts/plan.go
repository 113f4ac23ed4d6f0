package routecerts

import (
	"cmp"
	"crypto/x509"
	"time"

	"github.com/mholt/acmez/v3/acme"

	"github.com/shoalnet/shoal/internal/state"
	"github.com/shoalnet/shoal/spec"
)

// keepUnused is how long a certificate outlasts its last route, unless it expires earlier.
const keepUnused = 30 * 24 * time.Hour

// action is what the leader does next for a host.
type action int

const (
	nothing action = iota
	sign           // with the cluster's CA
	order          // at an ACME directory
	markUnused
	remove
)

// issuerOf returns the directory that issues a host's certificate, or spec.IssuerCluster.
func issuerOf(h state.Host, settings spec.Issuer) string {
	if h.Issuer != "" {
		return h.Issuer
	}
	return settings.For(h.Host)
}

// failureAt returns the host's failure if it is of an issuer.
func failureAt(h state.Host, issuer string) *state.Failed {
	if h.Failure == nil || h.Failure.Issuer != issuer {
		return nil
	}
	return h.Failure
}

// challengeOf returns the type of the challenge by which a CA is to validate a host.
func challengeOf(h state.Host, settings spec.Issuer) string {
	switch chosen := cmp.Or(h.Challenge, settings.Challenge); {
	case chosen == spec.ChallengeDNS || spec.Route{Host: h.Host}.Wildcard():
		return acme.ChallengeTypeDNS01
	case chosen == spec.ChallengeTLSALPN:
		return acme.ChallengeTypeTLSALPN01
	}
	return acme.ChallengeTypeHTTP01
}

// byDNS reports whether a CA is to validate a host by a DNS record.
func byDNS(h state.Host, settings spec.Issuer) bool {
	return challengeOf(h, settings) == acme.ChallengeTypeDNS01
}

// unorderable reports whether a host needs a DNS challenge, and the cluster has no provider for that.
func unorderable(h state.Host, settings spec.Issuer) bool {
	return issuerOf(h, settings) != spec.IssuerCluster && byDNS(h, settings) && settings.DNSProvider == ""
}

// plan returns the next action for a host, and when it is due.
func plan(h state.Host, settings spec.Issuer) (action, time.Time) {
	if !h.Managed() {
		return planUnused(h)
	}
	issuer, next, at := issuerOf(h, settings), order, int64(0)
	switch {
	case unorderable(h, settings):
		return nothing, time.Time{}
	case issuer == spec.IssuerCluster:
		next = sign
	}
	if h.Issued != nil && h.Issued.Issuer == issuer && !h.Renew {
		at = h.Issued.RenewFrom
	}
	if f := failureAt(h, issuer); f != nil {
		at = max(at, f.Retry)
	}
	return next, time.UnixMilli(at)
}

func planUnused(h state.Host) (action, time.Time) {
	switch {
	case h.Issued == nil && h.Failure == nil && h.Order == nil:
		return nothing, time.Time{}
	case h.Issued == nil && h.Failure == nil:
		return remove, time.UnixMilli(h.Order.Placed).Add(keepOrder)
	case h.Issued == nil:
		return remove, time.UnixMilli(h.Failure.Retry) // a rate limit holds if the route comes back
	case h.Unused == 0:
		return markUnused, time.Time{}
	}
	return remove, time.UnixMilli(min(h.Unused+keepUnused.Milliseconds(), h.Issued.Expires))
}

// renewFrom returns when two thirds of the time are over that a new certificate has left.
func renewFrom(leaf *x509.Certificate, now time.Time) time.Time {
	left := leaf.NotAfter.Sub(now)
	if left <= 0 { // a clock is wrong, and more orders would only use up the CA's limits
		left = max(leaf.NotAfter.Sub(leaf.NotBefore), time.Hour)
	}
	return now.Add(left / 3 * 2)
}

// Waits after the first, second, … failed order. The last one repeats.
var (
	// A CA that doesn't answer counts nothing.
	waitsAfterOutage = []time.Duration{
		2 * time.Second, 5 * time.Second, 10 * time.Second, 15 * time.Second, 30 * time.Second, 30 * time.Second,
		time.Minute, time.Minute, 2 * time.Minute, 5 * time.Minute,
	}
	// Let's Encrypt allows five failed validations of a name in an hour, and pauses accounts that fail for weeks.
	waitsAfterRefusal = []time.Duration{
		10 * time.Second, time.Minute, 5 * time.Minute, 15 * time.Minute, 40 * time.Minute,
		time.Hour, time.Hour, time.Hour, 2 * time.Hour, 3 * time.Hour, 6 * time.Hour,
	}
)

// failed returns what is stored of a failed order.
func failed(h state.Host, issuer string, e *orderError, now time.Time) *state.Failed {
	f := &state.Failed{Issuer: issuer, Message: e.message, Count: 1}
	if before := failureAt(h, issuer); before != nil {
		f.Count, f.Outages = before.Count+1, before.Outages
	}
	waits, n := waitsAfterRefusal, f.Count-f.Outages
	if !e.refused {
		f.Outages++
		waits, n = waitsAfterOutage, f.Outages
	}
	wait := waits[min(n, len(waits))-1]
	if h.Issued != nil {
		if left := time.UnixMilli(h.Issued.Expires).Sub(now); left > 0 {
			wait = min(wait, max(left/4, waits[0])) // more attempts before a short certificate expires
		}
	}
	if f.Limited = e.retryAfter.After(now); f.Limited {
		wait = max(e.retryAfter.Sub(now), time.Second)
	}
	f.Retry = now.Add(wait).UnixMilli() + 1 // rounded up
	return f
}
