package peer

import (
	"context"
	"crypto"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"errors"
	"fmt"
	"net"
	"net/http"
	"net/netip"
	"slices"
	"time"
)

// Users connect to the managers' control port, too. The managers know a user by the key, and keep its end: the
// certificate only carries the key. So a laptop that was closed during 'shoal ca rotate' stays the user's.

// Protocols of users' connections. A manager picks the second while it knows no leader, so that the client can prefer
// another manager.
const (
	protoUser      = "shoal-user"
	protoUserAlone = "shoal-user-alone"
)

// userUnit is the OU of users' certificates. It is no role of a node, so no node takes one for a node's.
const userUnit = "user"

// UserPrefix begins the path of a user's call that a manager passes on to a node. Versions that wouldn't check the
// user's rights don't know such a path.
const UserPrefix = "/as-user"

// UserHost serves the connections of users.
type UserHost interface {
	// Handler gets all their requests, with a Caller of the kind User.
	http.Handler
	// Serving reports whether this node serves users now, and whether it knows a leader.
	Serving() (serving, led bool)
	// Knows reports whether a key belongs to a user.
	Knows(key string) bool
	// Authority returns the root that signs.
	Authority() (*Root, error)
}

// KeyID returns the ID by which the managers know a user's public key.
func KeyID(pub crypto.PublicKey) string {
	der, _ := MarshalPublic(pub) // the digest of nothing belongs to no user
	return Digest(der)
}

// SignUser certifies a user's public key.
func (r *Root) SignUser(pub crypto.PublicKey, name, cluster string) ([]byte, error) {
	return r.issue(pub, &x509.Certificate{
		Subject:     pkix.Name{CommonName: name, OrganizationalUnit: []string{userUnit}, Organization: []string{cluster}},
		ExtKeyUsage: []x509.ExtKeyUsage{x509.ExtKeyUsageClientAuth},
	})
}

// issue completes a certificate, and signs it.
func (r *Root) issue(pub crypto.PublicKey, t *x509.Certificate) ([]byte, error) {
	if r.Key == nil {
		return nil, errors.New("this node doesn't have the key of the cluster's CA")
	}
	t.NotBefore, t.NotAfter = time.Now().Add(-backdate), time.Now().Add(CertificateLife)
	t.BasicConstraintsValid, t.KeyUsage = true, x509.KeyUsageDigitalSignature
	der, err := x509.CreateCertificate(rand.Reader, t, r.Cert, pub, r.Key)
	if err != nil {
		return nil, fmt.Errorf("certificate for %s: %w", t.Subject.CommonName, err)
	}
	return der, nil
}

// forUsers returns cfg as a manager uses it for the client of a hello.
func (p *Peer) forUsers(cfg *tls.Config, hello *tls.ClientHelloInfo) *tls.Config {
	if p.cfg.Users == nil || slices.Contains(hello.SupportedProtos, ProtoAPI) ||
		slices.Contains(hello.SupportedProtos, ProtoRaft) || slices.Contains(hello.SupportedProtos, protoRenew) {
		return cfg
	}
	serving, led := p.cfg.Users.Serving()
	cfg = cfg.Clone()
	switch {
	case !serving:
	case !slices.Contains(hello.SupportedProtos, protoUser):
		cfg.GetCertificate = p.namedCertificate
	case led:
		cfg.NextProtos = []string{protoUser}
	default:
		cfg.NextProtos = []string{protoUserAlone}
	}
	return cfg
}

// namedCertificate returns a certificate for the name or address by which a client has reached this manager. Docker's
// client knows its server by that, and the certificates of nodes have no names.
func (p *Peer) namedCertificate(hello *tls.ClientHelloInfo) (*tls.Certificate, error) {
	own, err := p.cfg.Credentials.certificate()
	root, rootErr := p.cfg.Users.Authority()
	if err != nil || rootErr != nil {
		return own, err
	}
	t := &x509.Certificate{
		Subject:     pkix.Name{CommonName: "Shoal manager"},
		ExtKeyUsage: []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth},
		IPAddresses: []net.IP{addrOf(hello.Conn.LocalAddr()).AsSlice()},
	}
	if p.cfg.Own.IsValid() {
		t.IPAddresses = append(t.IPAddresses, p.cfg.Own.Addr().AsSlice())
	}
	if hello.ServerName != "" {
		t.DNSNames = []string{hello.ServerName}
	} else if h, ok := p.cfg.Users.(interface{ OuterAddrs() []netip.Addr }); ok { // a hello names no IP address
		for _, a := range h.OuterAddrs() {
			t.IPAddresses = append(t.IPAddresses, a.AsSlice())
		}
	}
	der, err := root.issue(own.Leaf.PublicKey, t)
	if err != nil {
		return own, nil
	}
	return &tls.Certificate{Certificate: append([][]byte{der}, root.Chain()...), PrivateKey: own.PrivateKey}, nil
}

// userOf returns the key of the user at the other end of a connection, or "". The handshake proves that it has the key.
func (p *Peer) userOf(cs tls.ConnectionState) string {
	if p.cfg.Users == nil || len(cs.PeerCertificates) == 0 ||
		!slices.Equal(cs.PeerCertificates[0].Subject.OrganizationalUnit, []string{userUnit}) {
		return ""
	}
	return KeyID(cs.PeerCertificates[0].PublicKey)
}

// Identity is what a user's machine shows and trusts.
type Identity struct {
	Key         crypto.Signer
	Certificate []byte // DER
	Roots       []*x509.Certificate
}

// Dial connects to a manager. led is false if that knows no leader.
func (id Identity) Dial(ctx context.Context, addr string) (_ net.Conn, led bool, _ error) {
	cfg := &tls.Config{
		MinVersion: tls.VersionTLS13, NextProtos: []string{protoUser, protoUserAlone},
		Certificates:       []tls.Certificate{{Certificate: [][]byte{id.Certificate}, PrivateKey: id.Key}},
		InsecureSkipVerify: true, // not by name: by the roots and the role
		VerifyConnection: func(cs tls.ConnectionState) error {
			s, err := verifyChain(cs.PeerCertificates, id.Roots)
			if err != nil {
				return err
			}
			return IsManager(Caller{Kind: kindOf(s.Role), ID: s.ID})
		},
	}
	conn, err := dialTLS(ctx, addr, cfg)
	if refused, ok := errors.AsType[*net.OpError](err); ok && refused.Op == "remote error" {
		return nil, false, errors.New("it serves no users now: it is locked, starting, or no longer a manager")
	}
	if err != nil {
		return nil, false, err
	}
	return struct{ net.Conn }{conn}, conn.ConnectionState().NegotiatedProtocol == protoUser, nil
}

type dialerKey struct{}

// WithDialer returns a context in which [Identity.Dial] and a [Joiner] open their TCP connections with dial.
func WithDialer(ctx context.Context, dial func(ctx context.Context, addr string) (net.Conn, error)) context.Context {
	return context.WithValue(ctx, dialerKey{}, dial)
}

// dialTCP opens a connection in the way that the context asks for.
func dialTCP(ctx context.Context, addr string) (net.Conn, error) {
	if dial, ok := ctx.Value(dialerKey{}).(func(context.Context, string) (net.Conn, error)); ok {
		return dial(ctx, addr)
	}
	return DialTCP(ctx, addr)
}

// RemoteClient calls an agent on another machine over the connections that dial makes.
func RemoteClient(dial func(context.Context) (net.Conn, error)) *http.Client {
	c := client(func(ctx context.Context, _, _ string) (net.Conn, error) { return dial(ctx) })
	c.Transport.(*http.Transport).HTTP2 = &http.HTTP2Config{SendPingTimeout: 3 * time.Second, PingTimeout: 7 * time.Second}
	return c
}
