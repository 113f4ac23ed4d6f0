package routecerts

import (
	"cmp"
	"context"
	"crypto/rand"
	"crypto/x509"
	"errors"
	"fmt"
	"net"
	"net/http"
	"strings"
	"time"
	"unicode"

	"github.com/caddyserver/certmagic"
	"github.com/mholt/acmez/v3/acme"
	"go.uber.org/zap"

	"github.com/shoalnet/shoal/control/state"
	"github.com/shoalnet/shoal/spec"
)

const (
	orderTimeout = 3 * time.Minute
	maxReason    = 600 // characters of a CA's message that are stored
)

// orderError is why an order has failed.
type orderError struct {
	message    string    // for users
	refused    bool      // the CA has answered, and may count the failure against its limits
	retryAfter time.Time // zero: the CA hasn't said when to try again
}

// client returns a copy of certmagic's client for the settings. The copies share their connections.
func (k *Keeper) client(settings spec.Issuer) certmagic.ACMEIssuer {
	k.mu.Lock()
	defer k.mu.Unlock()
	if k.acme != nil && k.acmeFor == settings {
		return *k.acme
	}
	cache := certmagic.NewCache(certmagic.CacheOptions{
		Logger:           zap.NewNop(),
		GetConfigForCert: func(certmagic.Certificate) (*certmagic.Config, error) { return nil, errors.ErrUnsupported },
	})
	defer cache.Stop() // a Config needs a cache, but orders don't use it
	template := certmagic.ACMEIssuer{
		CA: settings.Directory, TestCA: settings.Directory, Email: settings.Email, Agreed: true, Logger: zap.NewNop(),
		DisableTLSALPNChallenge: true, DisableDistributedSolvers: true, ListenHost: "127.0.0.1",
	}
	if settings.Roots != "" {
		template.TrustedRoots = x509.NewCertPool()
		template.TrustedRoots.AppendCertsFromPEM([]byte(settings.Roots))
	}
	config := certmagic.New(cache, certmagic.Config{Storage: storage{k, make(chan struct{}, 1)}, Logger: zap.NewNop()})
	k.acme, k.acmeFor = certmagic.NewACMEIssuer(config, template), settings
	return *k.acme
}

// order gets a certificate from the ACME directory of the settings.
func (k *Keeper) order(ctx context.Context, host string, settings spec.Issuer) (*state.Issued, *orderError) {
	ctx, cancel := context.WithTimeout(ctx, orderTimeout)
	defer cancel()
	client, watcher := k.client(settings), &retryWatcher{}
	client.Logger = zap.New(watcher)
	c, err := obtain(ctx, &client, host)
	if err != nil {
		return nil, explain(err, host, watcher)
	}
	out, err := issued(host, settings.Directory, c)
	if err != nil {
		return nil, &orderError{message: "the CA's answer is unusable: " + oneLine(err.Error()), refused: true}
	}
	return out, nil
}

func obtain(ctx context.Context, client *certmagic.ACMEIssuer, host string) (c spec.Certificate, err error) {
	// certmagic always listens for a challenge itself. The proxies answer the CA, so it gets a port that nobody needs.
	spare, err := net.ListenTCP("tcp", &net.TCPAddr{IP: net.ParseIP(client.ListenHost)})
	if err != nil {
		return c, err
	}
	client.AltHTTPPort = spare.Addr().(*net.TCPAddr).Port
	spare.Close()
	if client.Email != "" { // without one, PreCheck would take that of an earlier account
		if err := client.PreCheck(ctx, []string{host}, false); err != nil {
			return c, err
		}
	}
	key, keyPEM, err := newKey()
	if err != nil {
		return c, err
	}
	der, err := x509.CreateCertificateRequest(rand.Reader, &x509.CertificateRequest{DNSNames: []string{host}}, key)
	if err != nil {
		return c, err
	}
	request, err := x509.ParseCertificateRequest(der)
	if err != nil {
		return c, err
	}
	answer, err := client.Issue(ctx, request)
	if err != nil {
		return c, err
	}
	return spec.Certificate{Chain: answer.Certificate, Key: keyPEM}, nil
}

// explain says why an order has failed, and what users can do.
func explain(err error, host string, watcher *retryWatcher) *orderError {
	var problem acme.Problem
	answered := errors.As(err, &problem)
	reason := oneLine(cmp.Or(problem.Detail, err.Error()))
	limited, until := watcher.last()
	e := &orderError{refused: true, retryAfter: until}
	switch {
	case limited || problem.Type == acme.ProblemTypeRateLimited:
		e.message = "the CA's rate limit is reached: " + reason
	case errors.As(err, &x509.UnknownAuthorityError{}):
		e.refused = false
		e.message = "the CA's server isn't trusted: give its root with 'shoal route config --issuer-ca FILE'"
	case problem.Resource != nil:
		e.message = fmt.Sprintf("the CA can't validate the host: %s: make %s lead to a node of the proxy, on port 80",
			reason, host)
	case !answered || problem.Status >= http.StatusInternalServerError || problem.Type == acme.ProblemTypeBadNonce:
		e.refused, e.message = false, "the CA is unreachable or failing: "+reason
	default:
		e.message = "the CA refuses the order: " + reason
	}
	return e
}

// oneLine returns the start of another program's message, without control characters.
func oneLine(text string) string {
	words := strings.FieldsFunc(text, func(r rune) bool { return unicode.IsSpace(r) || unicode.IsControl(r) })
	runes := []rune(strings.Join(words, " "))
	if len(runes) > maxReason {
		return string(runes[:maxReason]) + "…"
	}
	return string(runes)
}
