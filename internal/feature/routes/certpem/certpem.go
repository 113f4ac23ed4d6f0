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

	"github.com/shoalnet/shoal/internal/base/textfile"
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
	c, _ := split(data)
	return c
}

// endLine matches the end of a block.
var endLine = regexp.MustCompile(`-----END [^\n-]+-----`)

// split also returns an error if a block can't be read.
func split(data []byte) (c spec.Certificate, _ error) {
	data = indentation.ReplaceAll([]byte(textfile.Decode(data)), nil)
	// Files that were joined with cat may have other bytes than a line end between their blocks.
	data = bytes.ReplaceAll(data, []byte("-----BEGIN "), []byte("\n-----BEGIN "))
	data = endLine.ReplaceAll(data, []byte("$0\n"))
	damaged := max(bytes.Count(data, []byte(begin)), bytes.Count(data, []byte(end)))
	for block, rest := pem.Decode(data); block != nil; block, rest = pem.Decode(rest) {
		switch damaged--; {
		case block.Type == "CERTIFICATE":
			c.Chain = append(c.Chain, pem.EncodeToMemory(block)...)
		case strings.HasSuffix(block.Type, "PRIVATE KEY"):
			c.Key = append(c.Key, pem.EncodeToMemory(block)...)
		}
	}
	if damaged > 0 {
		return c, damage(data)
	}
	return c, nil
}

// CheckFile is Check for a whole PEM file, which must also have no damaged block or chain.
func CheckFile(data []byte, hosts []string, now time.Time) error {
	c, err := split(data)
	if err != nil {
		return err
	}
	c.Hosts = hosts
	if err := Check(c, now); err != nil {
		return err
	}
	_, _, err = follow(c.Chain, now)
	return err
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
	if _, err := Leaf(c.Chain); err != nil {
		return unreadable(1, err)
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

// Covers reports whether a certificate is valid for all names that a route's host stands for. Any certificate
// will do for the host "*".
func Covers(leaf *x509.Certificate, host string) bool {
	_, domain, _ := strings.Cut(host, ".")
	return host == "*" || slices.ContainsFunc(leaf.DNSNames, func(name string) bool {
		return strings.EqualFold(name, host) || strings.EqualFold(name, "*."+domain)
	})
}
