package routecerts

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"time"

	"connectrpc.com/connect"

	"github.com/shoalnet/shoal/internal/diagnosis/advice"
	"github.com/shoalnet/shoal/internal/feature/routes/certpem"
	"github.com/shoalnet/shoal/internal/feature/routes/htpasswd"
	"github.com/shoalnet/shoal/internal/feature/routes/onleader/dnschallenge"
	"github.com/shoalnet/shoal/internal/model/routing"
	"github.com/shoalnet/shoal/internal/state"
	"github.com/shoalnet/shoal/spec"
)

// The checks of this file are no rules of the log, because their results depend on the time and on Go's version.

const noWildcards = "a wildcard, or challenge=dns, needs a DNS challenge: set a provider with " +
	"'shoal route config --dns-provider', or use ,secret=NAME for your own certificate, or ,issuer=cluster for one of " +
	"the cluster's CA"

// CheckIssuer returns why the secrets that an issuer names can't be used.
func (k *Keeper) CheckIssuer(i spec.Issuer) error { return checkIssuer(i, k.secret) }

func checkIssuer(i spec.Issuer, secret func(name string) []byte) error {
	// The state refuses a missing secret. Each manager has its own command, so any will do here.
	if data := secret(i.DNSSecret); data != nil {
		if _, err := dnschallenge.New(i, data, "any"); err != nil {
			return err
		}
	}
	if data := secret(i.EABSecret); data != nil {
		if _, err := macKey(data); err != nil {
			return fmt.Errorf("secret %s: %w", i.EABSecret, err)
		}
	}
	return nil
}

// CheckRoutes returns why a host of a service's routes could get no certificate.
// It skips hosts that stay as they are, so that an expired certificate doesn't block other changes.
func (k *Keeper) CheckRoutes(st *state.State, routes []spec.Route) error {
	wanted := map[string]state.Host{}
	logins, authorities := map[string]bool{}, map[string]bool{}
	for _, r := range routes {
		if name := routing.Options(r).BasicAuth; name != "" && !logins[name] {
			logins[name] = true
			if data, ok := st.SecretData(name); ok {
				if _, err := htpasswd.Parse(data); err != nil {
					return fmt.Errorf("secret %s can't be used for basic auth: %w", name, err)
				}
			}
		}
		for _, name := range routing.Options(r).ClientCAs {
			if authorities[name] {
				continue
			}
			authorities[name] = true
			if data, ok := st.SecretData(name); ok {
				if _, err := certpem.Authorities(data); err != nil {
					return fmt.Errorf("secret %s can't be used for client-ca: %w", name, err)
				}
			}
		}
		if h := wanted[r.Host]; r.HasCertificate() {
			h.Challenge = cmp.Or(h.Challenge, r.Challenge)
			h.Host, h.Secret, h.Issuer = r.Host, cmp.Or(h.Secret, r.Secret), cmp.Or(h.Issuer, r.Issuer)
			wanted[r.Host] = h
		}
	}
	hostsOf := map[string][]string{} // by secret
	for _, name := range slices.Sorted(maps.Keys(wanted)) {
		switch h, is := wanted[name], st.Host(name); {
		case h.Secret != "" && h.Secret != is.Secret:
			hostsOf[h.Secret] = append(hostsOf[h.Secret], name)
		case (!is.Secure || h.Challenge != "" && h.Challenge != is.Challenge) && h.Secret == "" && unorderable(h, k.settings(st)):
			return fmt.Errorf("route %s: %s", name, noWildcards)
		}
	}
	for _, secret := range slices.Sorted(maps.Keys(hostsOf)) {
		if data, ok := st.SecretData(secret); ok { // the state refuses a missing one
			if err := certpem.CheckFile(data, hostsOf[secret], time.Now()); err != nil {
				return fmt.Errorf("secret %s is no certificate for %s: %w", secret, spec.Few(hostsOf[secret]), err)
			}
		}
	}
	return nil
}

// CheckSecret returns why a new version of a secret doesn't fit the routes that use it.
func CheckSecret(st *state.State, b spec.Blob) error {
	if b.Kind != spec.KindSecret {
		return nil
	}
	if hosts := st.Logins().Hosts(b.Name); len(hosts) > 0 && isClientCA(st, hosts[0], b.Name) {
		if _, err := certpem.Authorities(b.Data); err != nil {
			return fmt.Errorf("secret %s has the client CAs of %s, and its new version can't be used: %w", b.Name, spec.Few(hosts), err)
		}
	} else if len(hosts) > 0 {
		if _, err := htpasswd.Parse(b.Data); err != nil {
			return fmt.Errorf("secret %s has the users of %s, and its new version can't be used: %w", b.Name, spec.Few(hosts), err)
		}
	}
	err := checkIssuer(st.ProxySettings().Issuer, func(name string) []byte { return map[string][]byte{b.Name: b.Data}[name] })
	hosts := st.HostsOfSecret(b.Name)
	if err != nil || len(hosts) == 0 {
		return err
	}
	if err := certpem.CheckFile(b.Data, hosts, time.Now()); err != nil {
		return fmt.Errorf("secret %s is the certificate of %s, and its new version can't be used: %w",
			b.Name, spec.Few(hosts), err)
	}
	return nil
}

// isClientCA reports whether the services of a host use a secret for client-ca. No secret also fits basic auth.
func isClientCA(st *state.State, host, secret string) bool {
	return slices.ContainsFunc(st.ServicesOfHost(host), func(s spec.Service) bool {
		return slices.ContainsFunc(s.Spec.Routes, func(r spec.Route) bool { return slices.Contains(routing.Options(r).ClientCAs, secret) })
	})
}

// Renew has a host's certificate ordered now, or returns why that isn't possible.
func (k *Keeper) Renew(ctx context.Context, host string) error {
	host = cmp.Or(k.covering(host), host)
	h, settings := k.look(host)
	issuer := issuerOf(h, settings)
	refuse := func(code connect.Code, format string, args ...any) error {
		return connect.NewError(code, fmt.Errorf("host %s: %s", host, fmt.Sprintf(format, args...)))
	}
	switch f := failureAt(h, issuer); {
	case !h.Secure:
		return refuse(connect.CodeNotFound, "it has no route with HTTPS: 'shoal route ls' lists all routes")
	case h.Secret != "":
		return refuse(connect.CodeFailedPrecondition,
			"its certificate is your own: replace it with %s", advice.ReplaceBlob.For(spec.KindSecret, h.Secret))
	case unorderable(h, settings):
		return refuse(connect.CodeFailedPrecondition, "%s", noWildcards)
	case f != nil && f.Limited && time.Now().UnixMilli() < f.Retry:
		return refuse(connect.CodeFailedPrecondition, "the CA has asked to wait until %s, and Shoal orders then: %s",
			time.UnixMilli(f.Retry).UTC().Format(time.RFC3339), f.Message)
	}
	return k.propose(ctx, state.ChangeCertificates{Changes: []state.CertificateChange{{Host: host, Renew: true}}})
}
