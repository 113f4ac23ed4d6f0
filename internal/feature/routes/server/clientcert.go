package server

import (
	"crypto/tls"
	"crypto/x509"
	"errors"
	"net/http"
	"slices"
	"strconv"
	"time"

	"golang.org/x/net/http/httpguts"

	"github.com/shoalnet/shoal/internal/feature/routes/certpem"
	"github.com/shoalnet/shoal/internal/model/routeopt"
	"github.com/shoalnet/shoal/internal/model/routing"
)

// The handshake only asks for a client's certificate, and proves that the client has the key. Each request is then checked
// against the CAs of its own route. So it doesn't matter under which name, or when, its connection was opened.

// maxCANames limits the bytes of the CAs' names that a handshake lists. Without a list, a client may offer any certificate.
const maxCANames = 16 << 10

var (
	errNoClientCert = errors.New("the client has sent none")
	errNoClientCAs  = errors.New("the proxy doesn't have the route's client CAs yet")
)

// authorities are the CAs of one version of a secret.
type authorities struct {
	list []*x509.Certificate
	pool *x509.CertPool
}

func parseAuthorities(data []byte) (*authorities, error) {
	list, err := certpem.Authorities(data)
	return &authorities{list, poolOf(list)}, err
}

func poolOf(list []*x509.Certificate) *x509.CertPool {
	pool := x509.NewCertPool()
	for _, c := range list {
		pool.AddCert(c)
	}
	return pool
}

// verified spares a connection's further requests the check of its certificate.
type verified struct {
	by    *authorities
	until time.Time
}

// countClientCAs adds a route to the counts of its secrets, or subtracts it. t.mu is held.
func (t *table) countClientCAs(r *route, n int) {
	if r.options == nil || r.options.ClientCAs == nil {
		return
	}
	if t.clientCAs[r.Host] == nil {
		t.clientCAs[r.Host] = map[string]int{}
	}
	counts := t.clientCAs[r.Host]
	for _, secret := range r.options.ClientCAs {
		counts[secret] += n
		if counts[secret] == 0 {
			delete(counts, secret)
		}
	}
	if len(counts) == 0 {
		delete(t.clientCAs, r.Host)
	}
}

// hostSecret names a secret of a host or a wildcard.
type hostSecret struct{ host, name string }

// clientCAsFor returns the secrets with the client CAs of all routes that may get a request for a name.
func (t *table) clientCAsFor(name string) (secrets []hostSecret) {
	t.mu.RLock()
	defer t.mu.RUnlock()
	for _, host := range []string{name, routing.WildcardOf(name), routing.AnyHost} {
		for secret := range t.clientCAs[host] {
			secrets = append(secrets, hostSecret{host, secret})
		}
		if root := t.routes[host]; root != nil && root.options != nil && root.options.Match == "" {
			break // no request gets past this host
		}
	}
	return secrets
}

// askForCertificate returns the settings of a handshake that asks for a certificate, or nil if no route of a name needs one.
func (s *Server) askForCertificate(p *peer, name string) *tls.Config {
	secrets := s.table.clientCAsFor(name)
	if secrets == nil {
		return nil
	}
	p.askedForCert.Store(true)
	// A resumed session wouldn't be asked, and would keep a certificate that is missing or has been replaced.
	config := &tls.Config{GetCertificate: s.certificate, NextProtos: s.tls.NextProtos, ClientAuth: tls.RequestClientCert,
		SessionTicketsDisabled: true}
	var named []*x509.Certificate
	size := 0
	for _, secret := range secrets {
		cas := s.certs.login(secret.host, secret.name).cas
		if cas == nil {
			return config
		}
		for _, c := range cas.list {
			named, size = append(named, c), size+len(c.RawSubject)
		}
	}
	if size <= maxCANames {
		config.ClientCAs = poolOf(named)
	}
	return config
}

// certified reports whether the client has the certificate that the route asks for, and answers the request otherwise.
func (x *exchange) certified() bool {
	o := x.route.options
	if o.ClientCAs == nil {
		return true
	}
	if x.r.TLS == nil { // a trusted proxy in front has ended the client's TLS
		x.reply(http.StatusForbidden, "this page needs a client certificate, and the connection has no TLS")
		return false
	}
	if err := x.verifyClient(); err != nil {
		x.refuseClient(err)
		return false
	}
	if o.UserHeader != "" && o.BasicAuth == "" {
		subject := asHeaderValue(x.r.TLS.PeerCertificates[0].Subject.String())
		x.added = append(x.added, routeopt.Header{Name: o.UserHeader, Value: subject})
	}
	return true
}

func (x *exchange) refuseClient(err error) {
	x.err = err
	x.w.Header().Set("Connection", "close") // only a new handshake can bring another certificate
	switch name, _ := hostOf(x.r.TLS.ServerName); {
	case !x.peer.askedForCert.Load() || name != "" && name != x.host:
		x.reply(http.StatusMisdirectedRequest, "this page needs a client certificate: open a new connection for this host")
	case err == errNoClientCAs:
		x.reply(http.StatusServiceUnavailable, err.Error())
	default:
		x.reply(http.StatusForbidden, "this page needs a valid client certificate: "+err.Error())
	}
}

// verifyClient returns why none of the route's CAs vouches for the connection's certificate.
func (x *exchange) verifyClient() error {
	sent, secrets := x.r.TLS.PeerCertificates, x.route.options.ClientCAs
	if len(sent) == 0 {
		return errNoClientCert
	}
	if v := x.peer.verified.Load(); v != nil && x.begun.Before(v.until) &&
		slices.ContainsFunc(secrets, func(secret string) bool { return x.certs.login(x.route.Host, secret).cas == v.by }) {
		return nil
	}
	err := errNoClientCAs
	for _, secret := range secrets {
		cas := x.certs.login(x.route.Host, secret).cas
		if cas == nil {
			continue
		}
		var chains [][]*x509.Certificate
		chains, err = sent[0].Verify(x509.VerifyOptions{Roots: cas.pool, Intermediates: poolOf(sent[1:]),
			KeyUsages: []x509.ExtKeyUsage{x509.ExtKeyUsageClientAuth}})
		if err == nil {
			first := slices.MinFunc(chains[0], func(a, b *x509.Certificate) int { return a.NotAfter.Compare(b.NotAfter) })
			x.peer.verified.Store(&verified{cas, first.NotAfter})
			break
		}
	}
	return err
}

// asHeaderValue quotes a name that a header can't hold as it is.
func asHeaderValue(name string) string {
	if httpguts.ValidHeaderFieldValue(name) {
		return name
	}
	return strconv.Quote(name)
}
