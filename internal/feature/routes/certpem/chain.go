package certpem

import (
	"bytes"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"fmt"
	"slices"
	"time"
)

// follow returns a chain's first certificate, and the last one that its signatures lead to. It fails if clients that
// follow them meet a certificate which they reject.
func follow(chain []byte, now time.Time) (leaf, top *x509.Certificate, err error) {
	var rest []*x509.Certificate
	for block, more := pem.Decode(chain); block != nil; block, more = pem.Decode(more) {
		c, err := x509.ParseCertificate(block.Bytes)
		if err != nil {
			return nil, nil, unreadable(len(rest)+1, err)
		}
		rest = append(rest, c)
	}
	if len(rest) == 0 {
		return nil, nil, errors.New("it has no certificate")
	}
	leaf, top, rest = rest[0], rest[0], rest[1:]
	for !selfIssued(top) && !signedByKnownRoot(top) {
		named := func(c *x509.Certificate) bool { return bytes.Equal(c.RawSubject, top.RawIssuer) }
		i := slices.IndexFunc(rest, func(c *x509.Certificate) bool {
			return named(c) && now.Before(c.NotAfter) && c.CheckSignature(top.SignatureAlgorithm, top.RawTBSCertificate, top.Signature) == nil
		})
		if i < 0 && slices.ContainsFunc(rest, named) {
			return nil, nil, fmt.Errorf("its certificate of the issuer %q has expired, is damaged, or hasn't signed the one "+
				"before it: get the chain again", top.Issuer.CommonName)
		}
		if i < 0 {
			break
		}
		top = rest[i]
		rest = slices.Delete(rest, i, i+1)
	}
	return leaf, top, nil
}

// unreadable returns the error for a certificate that Go can't parse. Other programs accept more forms, such as explicit
// curve parameters and negative serial numbers.
func unreadable(number int, err error) error {
	return fmt.Errorf("its certificate number %d is damaged, or has a form that Shoal doesn't support (%w): if 'openssl x509' "+
		"can't read it either, get it again; otherwise leave it out if clients don't need it, or ask the CA for another", number, err)
}

func selfIssued(c *x509.Certificate) bool { return bytes.Equal(c.RawIssuer, c.RawSubject) }

// signedByKnownRoot reports whether this machine's roots lead to a certificate.
func signedByKnownRoot(c *x509.Certificate) bool {
	_, err := c.Verify(x509.VerifyOptions{KeyUsages: []x509.ExtKeyUsage{x509.ExtKeyUsageAny}})
	return err == nil
}

// Gap says what a chain lacks, or returns "". certain is false if the missing issuer may be a private root, which its
// clients have.
func Gap(chain []byte, now time.Time) (text string, certain bool) {
	leaf, top, err := follow(chain, now)
	switch {
	case err != nil:
		return err.Error(), true
	case top != leaf || selfIssued(leaf) || signedByKnownRoot(leaf):
		return "", false
	}
	// An intermediate CA tells in its certificates where to download it.
	return fmt.Sprintf("it lacks the certificate of its issuer %q, so only clients that have that one accept it: "+
		"append the issuer's chain", leaf.Issuer.CommonName), len(leaf.IssuingCertificateURL) > 0
}

// ChainWarning returns a warning if a PEM file has a key and a host's certificate, but no whole chain; or "".
func ChainWarning(data []byte) string {
	c := Split(data)
	if leaf, err := Leaf(c.Chain); err != nil || len(c.Key) == 0 || len(leaf.DNSNames) == 0 {
		return ""
	}
	for _, pair := range Pairs(c) {
		if text, _ := Gap(pair.Chain, time.Now()); text != "" {
			return text
		}
	}
	return ""
}
