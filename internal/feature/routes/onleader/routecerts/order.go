package routecerts

import (
	"cmp"
	"context"
	"crypto/rand"
	"crypto/x509"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/mholt/acmez/v3/acme"

	"github.com/shoalnet/shoal/internal/base/sleep"
	"github.com/shoalnet/shoal/internal/feature/routes/certpem"
	"github.com/shoalnet/shoal/internal/feature/routes/onleader/dnschallenge"
	"github.com/shoalnet/shoal/internal/state"
	"github.com/shoalnet/shoal/spec"
)

const (
	orderTimeout = 5 * time.Minute
	// keepOrder is how long the leader tries to finish one order.
	keepOrder = 24 * time.Hour
	pollEvery = 500 * time.Millisecond
)

// order gets a certificate from the ACME directory of the settings. It finishes the host's open order if there is one.
func (k *Keeper) order(ctx context.Context, h state.Host, settings spec.Issuer) (*state.Issued, *orderError) {
	ctx, cancel := context.WithTimeout(ctx, orderTimeout+settings.DNSWait)
	defer cancel()
	s := k.session(settings)
	defer s.HTTPClient.CloseIdleConnections()
	c, err := s.obtain(ctx, h)
	if err != nil {
		return nil, s.explain(err, h)
	}
	out, err := issued(h.Host, settings.Directory, c)
	if err != nil {
		k.setOrder(ctx, h.Host, state.Order{})
		return nil, &orderError{message: "the CA's answer is unusable: " + oneLine(err.Error()), refused: true}
	}
	return out, nil
}

// setOrder notes a host's open order, or with the zero value that it has none.
func (k *Keeper) setOrder(ctx context.Context, host string, o state.Order) {
	k.mu.Lock()
	if k.orders[host] = o; o.URL == "" {
		delete(k.orders, host)
	}
	k.mu.Unlock()
	k.store(ctx, state.CertificateChange{Host: host, Order: &o})
}

func isProblem(err error, kind string) bool {
	p, ok := errors.AsType[acme.Problem](err)
	return ok && p.Type == kind
}

func (s *session) obtain(ctx context.Context, h state.Host) (c spec.Certificate, err error) {
	if s.me, err = s.account(ctx, ""); err != nil {
		return c, err
	}
	o, open, err := s.resume(ctx, h)
	if err == nil && open == nil {
		o, open, err = s.place(ctx, h)
	}
	if err == nil && o.Status == acme.StatusReady {
		o, err = s.finalize(ctx, o, h.Host, open.Key)
	}
	for err == nil && o.Status == acme.StatusProcessing && sleep.For(ctx, pollEvery) {
		o, err = s.GetOrder(ctx, s.me, o)
	}
	if err != nil || ctx.Err() != nil {
		return c, errors.Join(err, ctx.Err())
	}
	chains, err := s.GetCertificateChain(ctx, s.me, o.Certificate)
	if err != nil || len(chains) == 0 {
		// No refusal counts here: the certificate exists, and the next attempt only downloads it.
		return c, ownError{fmt.Errorf("the CA has issued the certificate, but its download fails: %w", err)}
	}
	return spec.Certificate{Chain: chains[0].ChainPEM, Key: open.Key}, nil
}

// resume returns the host's open order, or nil if it has none that can still succeed.
func (s *session) resume(ctx context.Context, h state.Host) (o acme.Order, open *state.Order, err error) {
	open = h.Order
	s.k.mu.Lock()
	if own, ok := s.k.orders[h.Host]; ok {
		open = &own
	}
	s.k.mu.Unlock()
	if open == nil || open.Issuer != s.settings.Directory || time.Since(time.UnixMilli(open.Placed)) > keepOrder {
		return o, nil, nil
	}
	o, err = s.GetOrder(ctx, s.me, acme.Order{Location: open.URL})
	p, answered := errors.AsType[acme.Problem](err)
	switch {
	case err == nil && slices.Contains([]string{acme.StatusReady, acme.StatusProcessing, acme.StatusValid}, o.Status):
		return o, open, nil
	case err == nil, s.watcher.lastStatus() == http.StatusNotFound,
		answered && p.Status < http.StatusTooManyRequests && p.Type != acme.ProblemTypeBadNonce:
		s.k.setOrder(ctx, h.Host, state.Order{})
		return o, nil, nil
	}
	return o, nil, err
}

// checkProfile fails if the CA lacks the profile of the settings.
func (s *session) checkProfile(dir acme.Directory) error {
	if s.settings.Profile == "" {
		return nil
	}
	var offered []string
	if dir.Meta != nil {
		offered = slices.Sorted(maps.Keys(dir.Meta.Profiles))
	}
	if slices.Contains(offered, s.settings.Profile) {
		return nil
	}
	return acme.Problem{Detail: fmt.Sprintf("it has no profile %q (it has: %s): change 'shoal route config --issuer-profile'",
		s.settings.Profile, cmp.Or(strings.Join(offered, ", "), "none"))}
}

// place makes an order, has the CA validate the host, and stores the order with a new key.
func (s *session) place(ctx context.Context, h state.Host) (o acme.Order, _ *state.Order, err error) {
	dir, err := s.GetDirectory(ctx)
	if err != nil {
		return o, nil, err
	}
	if err := s.checkProfile(dir); err != nil {
		return o, nil, err
	}
	want := acme.Order{Identifiers: []acme.Identifier{{Type: "dns", Value: h.Host}}, Profile: s.settings.Profile}
	if dir.RenewalInfo != "" && h.Issued != nil && h.Issued.Issuer == s.settings.Directory {
		if leaf, err := certpem.Leaf(h.Issued.Chain); err == nil {
			want.Replaces, _ = acme.ARIUniqueIdentifier(leaf) // it is optional
		}
	}
	o, err = s.NewOrder(ctx, s.me, want)
	if isProblem(err, acme.ProblemTypeAccountDoesNotExist) {
		if s.me, err = s.account(ctx, s.me.Location); err == nil {
			o, err = s.NewOrder(ctx, s.me, want)
		}
	}
	// The CA may have another order for that certificate, or know it from another account.
	if p, ok := errors.AsType[acme.Problem](err); ok && want.Replaces != "" && p.Status < http.StatusTooManyRequests {
		want.Replaces = ""
		o, err = s.NewOrder(ctx, s.me, want)
	}
	for i := 0; err == nil && i < len(o.Authorizations); i++ {
		err = s.authorize(ctx, h, o.Authorizations[i])
	}
	for err == nil && o.Status == acme.StatusPending {
		if o, err = s.GetOrder(ctx, s.me, o); err == nil && o.Status == acme.StatusPending && !sleep.For(ctx, pollEvery) {
			err = ctx.Err()
		}
	}
	if err != nil {
		return o, nil, err
	}
	if o.Status != acme.StatusReady {
		return o, nil, acme.Problem{Detail: "the order is " + o.Status + " after its validation"}
	}
	open := state.Order{Issuer: s.settings.Directory, URL: o.Location, Placed: time.Now().UnixMilli()}
	if _, open.Key, err = newKey(); err == nil {
		s.k.setOrder(ctx, h.Host, open)
	}
	return o, &open, err
}

// authorize answers a challenge of an authorization, unless the CA still has it as valid.
func (s *session) authorize(ctx context.Context, h state.Host, url string) error {
	a, err := s.GetAuthorization(ctx, s.me, url)
	if err != nil || a.Status == acme.StatusValid {
		return err
	}
	kind := challengeOf(h, s.settings)
	i := slices.IndexFunc(a.Challenges, func(c acme.Challenge) bool { return c.Type == kind })
	if i < 0 {
		return acme.Problem{Detail: "it offers no challenge " + kind + otherChallenges(h, s.settings)}
	}
	c := a.Challenges[i]
	if kind != acme.ChallengeTypeDNS01 {
		defer s.k.offer(h.Host, c)()
	} else {
		solver, err := dnschallenge.New(s.settings, s.k.secret(s.settings.DNSSecret), s.k.cfg.DNSCommand)
		if err != nil {
			return ownError{err}
		}
		remove, err := solver.Present(ctx, c.DNS01TXTRecordName(), c.DNS01KeyAuthorization())
		if err != nil {
			return ownError{err}
		}
		defer func() {
			if err := remove(); err != nil {
				s.k.cfg.Log.Warn("can't remove the record of a DNS challenge", "host", h.Host, "error", err)
			}
		}()
	}
	if c.Status == acme.StatusPending {
		_, err = s.InitiateChallenge(ctx, s.me, c)
	}
	if err == nil {
		_, err = s.PollAuthorization(ctx, s.me, a)
	}
	return err
}

// offer has the proxies answer a challenge until the returned function is called.
func (k *Keeper) offer(host string, c acme.Challenge) (end func()) {
	if c.Type == acme.ChallengeTypeTLSALPN01 {
		c.Token = "" // the CA's handshake names only the host
	}
	k.mu.Lock()
	defer k.mu.Unlock()
	k.open[host] = c
	return func() {
		k.mu.Lock()
		defer k.mu.Unlock()
		delete(k.open, host)
	}
}

func (s *session) finalize(ctx context.Context, o acme.Order, host string, keyPEM []byte) (acme.Order, error) {
	key, err := readKey(keyPEM)
	if err != nil {
		return o, err
	}
	request, err := x509.CreateCertificateRequest(rand.Reader, &x509.CertificateRequest{DNSNames: []string{host}}, key)
	if err != nil {
		return o, err
	}
	return s.FinalizeOrder(ctx, s.me, o, request)
}
