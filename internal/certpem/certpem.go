// Package certpem reads and checks the certificates of routes in PEM form.
package certpem

import (
	"bytes"
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/shoalnet/shoal/internal/textfile"
	"github.com/shoalnet/shoal/spec"
)

// Leaf parses the first certificate of a chain.
func Leaf(chain []byte) (*x509.Certificate, error) {
	block, _ := pem.Decode(chain)
	if block == nil {
		return nil, errors.New("it has no certificate in PEM form")
	}
	return x509.ParseCertificate(block.Bytes)
}

var indentation = regexp.MustCompile(`(?m)^[ \t]+`)

// Split separates the chain and the key of a PEM file, without checking them.
func Split(data []byte) spec.Certificate {
	if text, err := textfile.Decode("", data); err == nil {
		data = []byte(text)
	}
	data = indentation.ReplaceAll(data, nil)
	// Files that were joined with cat may have a BOM in the middle, or lack the line end between them.
	data = bytes.ReplaceAll(data, []byte("\ufeff"), nil)
	data = bytes.ReplaceAll(data, []byte("-----BEGIN "), []byte("\n-----BEGIN "))
	var c spec.Certificate
	for block, rest := pem.Decode(data); block != nil; block, rest = pem.Decode(rest) {
		switch {
		case block.Type == "CERTIFICATE":
			c.Chain = append(c.Chain, pem.EncodeToMemory(block)...)
		case strings.HasSuffix(block.Type, "PRIVATE KEY"):
			c.Key = append(c.Key, pem.EncodeToMemory(block)...)
		}
	}
	return c
}

// Check reports why clients of the certificate's hosts would reject it at a time, whichever CA they trust.
func Check(c spec.Certificate, now time.Time) error {
	const form = "put the certificate, its chain and its key into one PEM file"
	switch {
	case len(c.Chain) == 0:
		return errors.New("it has no certificate: " + form)
	case len(c.Key) == 0:
		return errors.New("it has no private key: " + form)
	case bytes.Contains(c.Key, []byte("ENCRYPTED PRIVATE KEY")) || bytes.Contains(c.Key, []byte("Proc-Type:")):
		return errors.New("its key has a passphrase: remove that with 'openssl pkey'")
	}
	pair, err := tls.X509KeyPair(c.Chain, c.Key)
	if err != nil {
		return fmt.Errorf("its key and its first certificate are no pair (%w): the host's certificate comes first", err)
	}
	switch leaf := pair.Leaf; {
	case now.After(leaf.NotAfter):
		return fmt.Errorf("its certificate expired at %s", leaf.NotAfter.UTC().Format(time.RFC3339))
	case now.Before(leaf.NotBefore):
		return fmt.Errorf("its certificate is not valid before %s", leaf.NotBefore.UTC().Format(time.RFC3339))
	}
	for _, host := range c.Hosts {
		if Covers(pair.Leaf, host) {
			continue
		}
		if len(pair.Leaf.DNSNames) == 0 {
			return fmt.Errorf("its certificate has no subject alternative names, so clients reject it for %s", host)
		}
		return fmt.Errorf("its certificate is for %s, and not for %s", spec.Few(pair.Leaf.DNSNames), host)
	}
	return nil
}

// ChainWarning returns a warning if a PEM file has a key and a certificate, but not the one that signed that; or "".
func ChainWarning(data []byte) string {
	c := Split(data)
	leaf, err := Leaf(c.Chain)
	if err != nil || len(c.Key) == 0 || len(leaf.DNSNames) == 0 || bytes.Count(c.Chain, []byte("-----BEGIN ")) > 1 ||
		bytes.Equal(leaf.RawIssuer, leaf.RawSubject) {
		return ""
	}
	return fmt.Sprintf("it lacks the certificate of its issuer %q, so only clients that have that one accept it: "+
		"append the issuer's chain", leaf.Issuer.CommonName)
}

// Covers reports whether a certificate is valid for all names that a route's host stands for.
func Covers(leaf *x509.Certificate, host string) bool {
	_, domain, _ := strings.Cut(host, ".")
	return slices.ContainsFunc(leaf.DNSNames, func(name string) bool {
		return strings.EqualFold(name, host) || strings.EqualFold(name, "*."+domain)
	})
}
