package routecerts

import (
	"cmp"
	"crypto/x509"
	"time"

	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/internal/diagnosis/advice"
	"github.com/shoalnet/shoal/internal/feature/routes/certpem"
	"github.com/shoalnet/shoal/internal/state"
	"github.com/shoalnet/shoal/spec"
)

// warnBefore is how long before its end a certificate that hasn't been replaced counts as expiring.
const warnBefore = 14 * 24 * time.Hour

// Describe returns the certificates of those hosts that have a route with TLS, by host.
func (k *Keeper) Describe(hosts []string) map[string]*shoalv1.CertificateInfo {
	var all []situation
	k.cfg.Read(func(st *state.State) {
		nodes, served, settings := ReadyProxies(st), newServed(st), k.settings(st)
		behind := k.behind(st, nodes)
		serving, _ := k.serving(nodes)
		for _, name := range hosts {
			h := st.Host(name)
			s := situation{name, h, served.of(h), settings, serving, behind(name)}
			if w, ok := cover(st, h, settings); ok {
				s.host = w
			}
			if h.Secure {
				all = append(all, s)
			}
		}
	})
	out := make(map[string]*shoalv1.CertificateInfo, len(all))
	for _, s := range all { // without the state's lock, because parsing takes most of the time
		s.host = k.withWish(s.host)
		out[s.name] = s.describe(time.Now())
	}
	return out
}

// situation is all that describes one host's certificate.
type situation struct {
	name        string
	host        state.Host // that the certificate is ordered for
	certificate spec.Certificate
	settings    spec.Issuer
	serving     bool // a proxy would answer a challenge
	behind      []string
}

// describe returns the state of the host's certificate. Of several, it takes one that needs attention, or the first to expire.
func (s situation) describe(now time.Time) *shoalv1.CertificateInfo {
	pairs := certpem.Pairs(s.certificate)
	var worst *shoalv1.CertificateInfo
	for i, pair := range pairs {
		s.certificate = pair
		info := s.describePair(now)
		if i > 0 && info.State == spec.CertificateFailed { // a certificate for another host
			continue
		}
		if leaf, err := certpem.Leaf(pair.Chain); err == nil && len(pairs) > 1 && info.Message != "" {
			info.Message = "the " + leaf.PublicKeyAlgorithm.String() + " certificate: " + info.Message
		}
		if i == 0 || worst.State == spec.CertificateValid && (info.State != spec.CertificateValid || info.NotAfterMs < worst.NotAfterMs) {
			worst = info
		}
	}
	return worst
}

func (s situation) describePair(now time.Time) *shoalv1.CertificateInfo {
	info := &shoalv1.CertificateInfo{State: spec.CertificatePending, Secret: s.host.Secret, Behind: s.behind}
	if s.name != s.host.Host {
		info.Wildcard = s.host.Host
	}
	leaf, err := certpem.Leaf(s.certificate.Chain)
	if err == nil {
		info.IssuedBy = oneLine(cmp.Or(leaf.Issuer.CommonName, leaf.Issuer.String()))
		info.Serial = leaf.SerialNumber.Text(16)
		info.NotBeforeMs, info.NotAfterMs = leaf.NotBefore.UnixMilli(), leaf.NotAfter.UnixMilli()
		info.State = stateOf(leaf, now)
	}
	if s.host.Secret == "" {
		s.describeOrder(info, now)
		return info
	}
	replace := "replace it with " + advice.ReplaceBlob.For(spec.KindSecret, s.host.Secret)
	switch {
	case err != nil || !certpem.Covers(leaf, s.host.Host): // after a rollback, for example
		info.State, info.Message = spec.CertificateFailed, "the secret has no certificate for this host: "+replace
	case info.State != spec.CertificateValid:
		info.Message = "Shoal doesn't renew your own certificate: " + replace
	default:
		if gap, certain := certpem.Gap(s.certificate.Chain, now); gap != "" {
			if info.Message = oneLine(gap) + ", and " + replace; certain {
				info.State = spec.CertificateIncomplete
			}
		}
	}
	return info
}

// stateOf judges a certificate by its times alone. A short one is renewed at a third of its life, so it warns later.
func stateOf(leaf *x509.Certificate, now time.Time) string {
	switch left := leaf.NotAfter.Sub(now); {
	case left < 0:
		return spec.CertificateExpired
	case left < min(warnBefore, leaf.NotAfter.Sub(leaf.NotBefore)/6):
		return spec.CertificateExpiring
	}
	return spec.CertificateValid
}

// describeOrder adds what the managers do for the host, and why that fails.
func (s situation) describeOrder(info *shoalv1.CertificateInfo, now time.Time) {
	info.Issuer = issuerOf(s.host, s.settings)
	next, at := plan(s.host, s.settings)
	failure := failureAt(s.host, info.Issuer)
	if next != nothing {
		info.NextOrderMs = max(at.UnixMilli(), now.UnixMilli())
	}
	switch {
	case next == nothing:
		info.Message = noWildcards
	case failure != nil:
		info.Message, info.Failures = failure.Message, int32(failure.Count)
	case at.After(now):
		return
	case next == order && !s.serving && !byDNS(s.host, s.settings):
		info.Ordering, info.Message = true, "no node runs the proxy yet, which has to answer the CA: see 'shoal doctor'"
		return
	default:
		info.Ordering, info.Message = true, "it is being ordered"
		return
	}
	switch info.State {
	case spec.CertificatePending:
		info.State = spec.CertificateFailed
	case spec.CertificateValid:
		info.State = spec.CertificateExpiring
	}
}
