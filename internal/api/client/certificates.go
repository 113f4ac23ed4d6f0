package client

import (
	"context"
	"fmt"
	"iter"
	"time"

	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/internal/base/shellcmd"
	"github.com/shoalnet/shoal/internal/base/sleep"
	"github.com/shoalnet/shoal/internal/diagnosis/advice"
	"github.com/shoalnet/shoal/spec"
)

// Routes returns the routes that req selects, with their certificates.
func (c *Client) Routes(ctx context.Context, req *shoalv1.ListRoutesRequest) (*shoalv1.ListRoutesResponse, error) {
	return c.Control.ListRoutes(ctx, req)
}

// AwaitRoutes is Routes once no order is open and the proxy's nodes have all certificates, or after a time.
func (c *Client) AwaitRoutes(ctx context.Context, req *shoalv1.ListRoutesRequest, most time.Duration) (*shoalv1.ListRoutesResponse, error) {
	for end, pause := time.Now().Add(most), 20*time.Millisecond; ; pause = min(2*pause, 500*time.Millisecond) {
		resp, err := c.Routes(ctx, req)
		open := IsRetryable(err)
		for _, info := range Certificates(resp.GetRoutes()) {
			open = open || len(resp.Nodes) > 0 && (info.Ordering || len(info.Behind) > 0)
		}
		if !open || time.Now().After(end) {
			return resp, err
		}
		if !sleep.For(ctx, pause) {
			return nil, ctx.Err()
		}
	}
}

// Certificates yields each host of routes that has TLS once, with its certificate.
func Certificates(routes []*shoalv1.RouteInfo) iter.Seq2[string, *shoalv1.CertificateInfo] {
	return func(yield func(string, *shoalv1.CertificateInfo) bool) {
		seen := map[string]bool{}
		for _, r := range routes {
			if host := r.GetRoute().GetHost(); r.Certificate != nil && !seen[host] {
				if seen[host] = true; !yield(host, r.Certificate) {
					return
				}
			}
		}
	}
}

// CertificateProblem says what is wrong with a host's certificate, or returns "" if it is valid.
func CertificateProblem(host string, c *shoalv1.CertificateInfo) string {
	at := func(ms int64) string { return time.UnixMilli(ms).UTC().Format(time.RFC3339) }
	var text string
	switch c.State {
	case spec.CertificateValid:
		return ""
	case spec.CertificateIncomplete:
		text = "clients reject the certificate of " + host
	case spec.CertificateExpiring:
		text = fmt.Sprintf("the certificate of %s expires at %s", host, at(c.NotAfterMs))
	case spec.CertificateExpired:
		text = fmt.Sprintf("the certificate of %s expired at %s", host, at(c.NotAfterMs))
	default:
		text = host + " has no certificate yet, so HTTPS fails"
	}
	if c.Message != "" {
		text += ": " + c.Message
	}
	if c.Failures > 0 {
		text += " (next attempt at " + at(c.NextOrderMs) + ")"
	}
	return text
}

// CertificateHint returns what to do about a [CertificateProblem].
func CertificateHint(host string, c *shoalv1.CertificateInfo) string {
	if c.GetFailures() > 0 {
		return "Shoal tries again by itself, or at once with " + advice.RenewCertificate.For(host)
	}
	return "see 'shoal route inspect " + shellcmd.Quote(host) + "'"
}
