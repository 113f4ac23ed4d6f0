package routecerts

import (
	"crypto/x509"
	"net/http"
	"testing"
	"time"

	"github.com/shoalnet/shoal/internal/feature/routes/certpem/certpemtest"
	"github.com/shoalnet/shoal/internal/state"
	"github.com/shoalnet/shoal/spec"
)

// directory is never called by the tests.
const directory = "https://ca.invalid/dir"

func secure(c state.HostCertificate) state.Host {
	if c.Host == "" {
		c.Host = "shop.org"
	}
	return state.Host{HostCertificate: c, Secure: true}
}

func TestPlan(t *testing.T) {
	const month = 30 * 24 * 3600 * 1000
	type record = state.HostCertificate
	have := &state.Issued{Issuer: directory, RenewFrom: 60, Expires: 3 * month}
	failure := &state.Failed{Issuer: directory, Retry: 70}
	for name, c := range map[string]struct {
		host state.Host
		want action
		at   int64
	}{
		"new":                  {secure(record{}), order, 0},
		"issued":               {secure(record{Issued: have}), order, 60},
		"renewal asked for":    {secure(record{Issued: have, Renew: true}), order, 0},
		"renewal failed":       {secure(record{Issued: have, Failure: failure}), order, 70},
		"of another issuer":    {secure(record{Issued: &state.Issued{Issuer: "other", RenewFrom: 60}}), order, 0},
		"failed at another":    {secure(record{Failure: &state.Failed{Issuer: "other", Retry: 70}}), order, 0},
		"wildcard":             {secure(record{Host: "*.shop.org"}), nothing, 0},
		"of the cluster's CA":  {state.Host{Secure: true, Issuer: spec.IssuerCluster}, sign, 0},
		"own":                  {state.Host{Secure: true, Secret: "own"}, nothing, 0},
		"without a route":      {state.Host{HostCertificate: record{Issued: have}}, markUnused, 0},
		"unused":               {state.Host{HostCertificate: record{Issued: have, Unused: 5}}, remove, month + 5},
		"unused until its end": {state.Host{HostCertificate: record{Issued: have, Unused: 3*month - 1}}, remove, 3 * month},
		"only a failure":       {state.Host{HostCertificate: record{Failure: failure}}, remove, 70},
	} {
		if got, at := plan(c.host, spec.Issuer{Directory: directory}); got != c.want || max(at.UnixMilli(), 0) != c.at {
			t.Errorf("%s: got %d at %d, want %d at %d", name, got, at.UnixMilli(), c.want, c.at)
		}
	}
}

// TestFailedValidationsStayBelowTheLimit counts the attempts for a name that never validates.
func TestFailedValidationsStayBelowTheLimit(t *testing.T) {
	h, begin := secure(state.HostCertificate{}), time.Unix(1e9, 0)
	var attempts []time.Time
	for now := begin; now.Sub(begin) < 90*24*time.Hour; now = time.UnixMilli(h.Failure.Retry) {
		attempts = append(attempts, now)
		if n := len(attempts); n > 5 && now.Sub(attempts[n-6]) < time.Hour {
			t.Fatalf("attempt %d is the sixth in an hour", n)
		}
		h.Failure = failed(h, directory, &orderError{refused: true}, now)
	}
	if len(attempts) > 500 {
		t.Errorf("%d attempts in 90 days", len(attempts))
	}
}

func TestWaitBeforeExpiry(t *testing.T) {
	now := time.Unix(1e9, 0)
	h := secure(state.HostCertificate{
		Issued:  &state.Issued{Expires: now.Add(time.Hour).UnixMilli()},
		Failure: &state.Failed{Issuer: directory, Count: 99},
	})
	if f := failed(h, directory, &orderError{refused: true}, now); f.Retry >= h.Issued.Expires || f.Limited {
		t.Errorf("no attempt before the certificate expires: %+v", f)
	}
	until := now.Add(2 * time.Hour)
	if f := failed(h, directory, &orderError{retryAfter: until}, now); f.Retry < until.UnixMilli() || !f.Limited {
		t.Errorf("an attempt before the CA allows one: %+v", f)
	}
}

func TestRenewFromWithAWrongClock(t *testing.T) {
	begin := time.Unix(1e9, 0)
	leaf := &x509.Certificate{NotBefore: begin, NotAfter: begin.Add(90 * time.Hour)}
	for _, now := range []time.Time{begin, begin.AddDate(5, 0, 0)} {
		if wait := renewFrom(leaf, now).Sub(now); wait != 60*time.Hour {
			t.Errorf("at %s: renewal after %s", now, wait)
		}
	}
}

func TestParseRetryAfter(t *testing.T) {
	now := time.Unix(1e9, 0).UTC()
	for text, want := range map[string]time.Time{
		"120": now.Add(2 * time.Minute), "99999999999999999": now.Add(maxRetryAfter), "": {}, "-1": {}, "soon": {},
		now.Add(time.Hour).Format(http.TimeFormat):     now.Add(time.Hour),
		now.AddDate(900, 0, 0).Format(http.TimeFormat): now.Add(maxRetryAfter),
	} {
		if got := parseRetryAfter(text, now); !got.Equal(want) {
			t.Errorf("%q: got %s, want %s", text, got, want)
		}
	}
}

func TestStates(t *testing.T) {
	const day = 24 * time.Hour
	now := time.Now()
	left := func(d time.Duration) spec.Certificate {
		return certpemtest.SelfSigned(now.Add(d-90*day), now.Add(d), "shop.org")
	}
	issued := &state.Issued{Issuer: directory, RenewFrom: now.Add(day).UnixMilli()}
	failure := &state.Failed{Issuer: directory, Message: "why", Count: 1}
	own := secure(state.HostCertificate{})
	own.Secret = "own"
	for _, c := range []struct {
		host        state.Host
		certificate spec.Certificate
		want        string
	}{
		{secure(state.HostCertificate{}), spec.Certificate{}, spec.CertificatePending},
		{secure(state.HostCertificate{Failure: failure}), spec.Certificate{}, spec.CertificateFailed},
		{secure(state.HostCertificate{Host: "*.shop.org"}), spec.Certificate{}, spec.CertificateFailed},
		{secure(state.HostCertificate{Issued: issued}), left(31 * day), spec.CertificateValid},
		{secure(state.HostCertificate{Issued: issued, Failure: failure}), left(29 * day), spec.CertificateExpiring},
		{secure(state.HostCertificate{Issued: issued, Failure: failure}), left(-day), spec.CertificateExpired},
		{own, left(15 * day), spec.CertificateValid},
		{own, left(13 * day), spec.CertificateExpiring},
		{own, left(-day), spec.CertificateExpired},
		{own, certpemtest.Valid("other.org"), spec.CertificateFailed},
	} {
		info := situation{host: c.host, certificate: c.certificate, settings: spec.Issuer{Directory: directory}}.describe(now)
		if info.State != c.want || (info.Message == "") != (c.want == spec.CertificateValid) {
			t.Errorf("%+v: got %v, want %s", c.host, info, c.want)
		}
	}
}

func TestOutagesAreCountedApart(t *testing.T) {
	now, h := time.Unix(1e9, 0), secure(state.HostCertificate{})
	for range 5 {
		h.Failure = failed(h, directory, &orderError{}, now)
	}
	if f := failed(h, directory, &orderError{refused: true}, now); time.UnixMilli(f.Retry).Sub(now) > 11*time.Second {
		t.Errorf("the first refusal waits for long: %+v", f)
	}
}

// TestAccountFiles has the names that certmagic gives.
func TestAccountFiles(t *testing.T) {
	for email, want := range map[string]string{
		"":                  "acme/ca.test-14000-acme-dir/users/default/default",
		"Ops+a@example.com": "acme/ca.test-14000-acme-dir/users/ops_plus_a@example.com/ops_plus_a",
	} {
		if registration, key := accountFiles(spec.Issuer{Directory: "https://ca.test:14000/acme/dir", Email: email}); registration != want+".json" ||
			key != want+".key" {
			t.Errorf("%s, %s; want %s", registration, key, want)
		}
	}
}
