package ui

import (
	"bytes"
	"crypto/rand"
	"crypto/sha256"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"errors"
	"fmt"
	"net"
	"slices"
	"sync"
	"time"

	"github.com/shoalnet/shoal/internal/base/durable"
	"github.com/shoalnet/shoal/internal/peer"
)

// TLS names the files of the page's certificate, in PEM format.
type TLS struct {
	Cert, Key string // the user's; empty: the page signs its own
	Own       string // where the page keeps its own certificate and key
}

// Validate reports what is wrong with the user's files, in the words of the agent's flags.
func (t TLS) Validate() error {
	if (t.Cert == "") != (t.Key == "") {
		return errors.New("--ui-cert and --ui-key belong together: set both, or neither for a self-signed certificate")
	}
	if t.Cert == "" {
		return nil
	}
	if _, err := tls.LoadX509KeyPair(t.Cert, t.Key); err != nil {
		return fmt.Errorf("--ui-cert %s, --ui-key %s: %w: want a certificate and its key in PEM format", t.Cert, t.Key, err)
	}
	return nil
}

const (
	rereadEvery = 10 * time.Second
	// ownLife is below 825 days, the longest that Apple's systems accept.
	ownLife = 2 * 365 * 24 * time.Hour
)

// certificates has the certificate of one listener, and follows renewals of its files.
type certificates struct {
	cfg  Config
	addr net.IP

	mu   sync.Mutex
	cert *tls.Certificate
	read time.Time
}

// current returns the newest certificate that could be read.
func (c *certificates) current(*tls.ClientHelloInfo) (*tls.Certificate, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.cert != nil && time.Since(c.read) < rereadEvery {
		return c.cert, nil
	}
	c.read = time.Now()
	switch cert, err := c.load(); {
	case err != nil && c.cert == nil:
		return nil, fmt.Errorf("the web UI's certificate: %w", err)
	case err != nil:
		c.cfg.Log.Warn("can't read the web UI's certificate; keeping the previous one", "error", err)
	case c.cert == nil || !bytes.Equal(c.cert.Leaf.Raw, cert.Leaf.Raw):
		c.cert = &cert
		c.cfg.Log.Info("certificate of the web UI", "sha256", fmt.Sprintf("%x", sha256.Sum256(cert.Leaf.Raw)), "until", cert.Leaf.NotAfter)
	}
	return c.cert, nil
}

// load reads the user's certificate, or else the page's own. It replaces the page's own if that
// is missing, damaged, expired or for other names.
func (c *certificates) load() (tls.Certificate, error) {
	files := c.cfg.TLS
	if files.Cert != "" {
		return tls.LoadX509KeyPair(files.Cert, files.Key)
	}
	names := append([]string{"localhost"}, c.cfg.Hosts...)
	if !c.addr.IsUnspecified() {
		names = append(names, c.addr.String())
	}
	cert, err := tls.LoadX509KeyPair(files.Own, files.Own)
	if err == nil && time.Now().Before(cert.Leaf.NotAfter) && !slices.ContainsFunc(names, func(n string) bool { return cert.Leaf.VerifyHostname(n) != nil }) {
		return cert, nil
	}
	both, err := selfSigned(names)
	if err == nil {
		err = durable.WriteFile(files.Own, both)
	}
	if err != nil {
		return tls.Certificate{}, err
	}
	return tls.X509KeyPair(both, both)
}

// selfSigned returns a new certificate and its key.
func selfSigned(names []string) ([]byte, error) {
	key, err := peer.NewKey()
	if err != nil {
		return nil, err
	}
	template := &x509.Certificate{Subject: pkix.Name{CommonName: "shoal ui"}, NotBefore: time.Now().Add(-24 * time.Hour), NotAfter: time.Now().Add(ownLife),
		KeyUsage: x509.KeyUsageDigitalSignature, ExtKeyUsage: []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth}}
	for _, name := range names {
		if ip := net.ParseIP(name); ip != nil {
			template.IPAddresses = append(template.IPAddresses, ip)
		} else {
			template.DNSNames = append(template.DNSNames, name)
		}
	}
	cert, err := x509.CreateCertificate(rand.Reader, template, template, key.Public(), key)
	if err != nil {
		return nil, err
	}
	private, err := x509.MarshalPKCS8PrivateKey(key)
	if err != nil {
		return nil, err
	}
	return append(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: cert}), pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: private})...), nil
}
