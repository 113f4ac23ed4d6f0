package routecerts

import (
	"cmp"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"net/http"
	"strings"
	"time"
	"unicode"

	"github.com/mholt/acmez/v3/acme"

	"github.com/shoalnet/shoal/internal/state"
	"github.com/shoalnet/shoal/spec"
)

const (
	requestTimeout = 30 * time.Second
	maxReason      = 600 // characters of a CA's message that are stored
)

// orderError is why an order has failed.
type orderError struct {
	message    string    // for users
	refused    bool      // the CA has answered, and may count the failure against its limits
	retryAfter time.Time // zero: the CA hasn't said when to try again
}

// ownError is a failure that the CA doesn't count, and whose text is complete.
type ownError struct{ error }

// session has the requests to a CA about one certificate.
type session struct {
	*acme.Client
	k        *Keeper
	settings spec.Issuer
	watcher  *retryWatcher
	me       acme.Account
}

func (k *Keeper) session(settings spec.Issuer) *session {
	transport := &http.Transport{Proxy: http.ProxyFromEnvironment, TLSClientConfig: &tls.Config{}, ForceAttemptHTTP2: true}
	if settings.Roots != "" {
		transport.TLSClientConfig.RootCAs = x509.NewCertPool()
		transport.TLSClientConfig.RootCAs.AppendCertsFromPEM([]byte(settings.Roots))
	}
	watcher := &retryWatcher{Transport: transport}
	return &session{k: k, settings: settings, watcher: watcher, Client: &acme.Client{
		Directory: settings.Directory, UserAgent: "shoal", PollInterval: pollEvery,
		HTTPClient: &http.Client{Transport: watcher, Timeout: requestTimeout},
	}}
}

// explain says why an order has failed, and what users can do.
func (s *session) explain(err error, h state.Host) *orderError {
	var problem acme.Problem
	answered := errors.As(err, &problem)
	reason := oneLine(cmp.Or(problem.Detail, err.Error()))
	limited, until := s.watcher.last()
	e := &orderError{refused: true, retryAfter: until}
	switch {
	case limited || problem.Type == acme.ProblemTypeRateLimited:
		e.message = "the CA's rate limit is reached: " + reason
	case errors.As(err, &ownError{}):
		e.refused, e.message = false, reason
	case errors.As(err, &x509.UnknownAuthorityError{}):
		e.refused = false
		e.message = "the CA's server isn't trusted: give its root with 'shoal route config --issuer-ca FILE'"
	case problem.Resource != nil:
		e.message = "the CA can't validate the host: " + reason + ": " + challengeNeeds(h, s.settings) + otherChallenges(h, s.settings)
	case problem.Type == acme.ProblemTypeExternalAccountRequired:
		e.message = "the CA needs an external account binding: give it with 'shoal route config --eab-kid ID --eab-secret NAME'"
	case !answered || problem.Status >= http.StatusInternalServerError || problem.Type == acme.ProblemTypeBadNonce:
		e.refused, e.message = false, "the CA is unreachable or failing: "+reason
	default:
		e.message = "the CA refuses the order: " + reason
	}
	return e
}

// challengeNeeds says what a user must do for a host's challenge to succeed.
func challengeNeeds(h state.Host, settings spec.Issuer) string {
	switch challengeOf(h, settings) {
	case acme.ChallengeTypeDNS01:
		return "check that the DNS provider has its public zone"
	case acme.ChallengeTypeTLSALPN01:
		return "make " + h.Host + " lead to a node of the proxy, on port 443, with no CDN or other proxy that ends TLS in between"
	}
	return "make " + h.Host + " lead to a node of the proxy, on port 80"
}

// otherChallenges returns a clause that names the other challenges for a host, or "" for a wildcard, which has only one.
func otherChallenges(h state.Host, settings spec.Issuer) string {
	const byTLS, byRecord = "challenge=tls-alpn, which needs only port 443", "challenge=dns, which needs no open port"
	byHTTP := "leave out the route's challenge to use port 80"
	if settings.Challenge != "" {
		byHTTP = "use port 80 for routes without a challenge, with 'shoal route config --challenge http'"
	}
	switch kind := challengeOf(h, settings); {
	case spec.Route{Host: h.Host}.Wildcard():
		return ""
	case kind == acme.ChallengeTypeDNS01:
		return "; or give the route " + byTLS + "; or " + byHTTP
	case kind == acme.ChallengeTypeTLSALPN01:
		return "; or give the route " + byRecord + "; or " + byHTTP
	}
	return "; or give the route " + byTLS + ", or " + byRecord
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
