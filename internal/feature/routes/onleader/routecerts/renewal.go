package routecerts

import (
	"context"
	"errors"
	"hash/crc32"
	"math"
	"time"

	"github.com/mholt/acmez/v3/acme"

	"github.com/shoalnet/shoal/internal/feature/routes/certpem"
	"github.com/shoalnet/shoal/internal/state"
	"github.com/shoalnet/shoal/spec"
)

// Times of the requests for renewal information (RFC 9773).
const (
	askEvery    = 6 * time.Hour // and sooner if the CA says so
	askAtMost   = time.Minute
	askAgain    = time.Hour // after a failure
	askTimeout  = time.Minute
	betweenWish = 6 * time.Hour // a CA that wants each new certificate renewed at once doesn't use up its own limits
)

// wish is what a CA has said of a host's certificate. Only the leader knows it, and the next one asks again.
type wish struct {
	of      *state.Issued
	renewAt time.Time // zero: it has said nothing
	askAt   time.Time
	granted time.Time // when a certificate of the host was last renewed early
}

// withWish returns a host whose time of renewal is the one that its CA wishes.
func (k *Keeper) withWish(h state.Host) state.Host {
	k.mu.Lock()
	defer k.mu.Unlock()
	if w := k.wishes[h.Host]; w.is(h) && !w.renewAt.IsZero() {
		h.Issued = new(*h.Issued)
		h.Issued.RenewFrom = w.renewAt.UnixMilli()
	}
	return h
}

// is reports whether the wish is for the host's present certificate.
func (w wish) is(h state.Host) bool {
	return w.of != nil && h.Issued != nil && string(w.of.Key) == string(h.Issued.Key)
}

// askAt returns when to ask the CA about a host's certificate, and false if that CA hasn't issued it.
func (k *Keeper) askAt(h state.Host, settings spec.Issuer) (time.Time, bool) {
	k.mu.Lock()
	defer k.mu.Unlock()
	if w := k.wishes[h.Host]; w.is(h) {
		return w.askAt, true
	}
	return time.Time{}, h.Issued != nil && h.Issued.Issuer == settings.Directory
}

// askWish asks the CA when to renew a host's certificate.
func (k *Keeper) askWish(ctx context.Context, h state.Host, settings spec.Issuer) {
	ctx, cancel := context.WithTimeout(ctx, askTimeout)
	defer cancel()
	s := k.session(settings)
	defer s.HTTPClient.CloseIdleConnections()
	var info acme.RenewalInfo
	leaf, err := certpem.Leaf(h.Issued.Chain)
	if err == nil {
		info, err = s.GetRenewalInfo(ctx, leaf)
	}
	k.mu.Lock()
	defer k.mu.Unlock()
	w, now := k.wishes[h.Host], time.Now()
	if !w.is(h) {
		if !w.renewAt.IsZero() && w.renewAt.UnixMilli() < w.of.RenewFrom {
			w.granted = now
		}
		w.of, w.renewAt = h.Issued, time.Time{}
	}
	switch w.askAt = now.Add(askEvery); {
	case errors.Is(err, acme.ErrUnsupported):
	case err != nil:
		w.askAt = now.Add(askAgain)
	default:
		if info.RetryAfter != nil {
			w.askAt = now.Add(min(max(info.RetryAfter.Sub(now), askAtMost), askEvery))
		}
		w.renewAt = w.choose(info, leaf.NotAfter.Add(-leaf.NotAfter.Sub(leaf.NotBefore)/10))
	}
	k.wishes[h.Host] = w
}

// choose returns a time in the CA's window, the same on all leaders, and no later than latest.
func (w wish) choose(info acme.RenewalInfo, latest time.Time) time.Time {
	window := info.SuggestedWindow
	share := float64(crc32.ChecksumIEEE(w.of.Chain)) / math.MaxUint32
	at := window.Start.Add(time.Duration(share * float64(window.End.Sub(window.Start))))
	if soonest := w.granted.Add(betweenWish); at.Before(soonest) {
		at = time.UnixMilli(min(soonest.UnixMilli(), w.of.RenewFrom))
	}
	if at.After(latest) {
		return latest
	}
	return at
}
