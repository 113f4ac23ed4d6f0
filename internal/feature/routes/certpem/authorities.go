package certpem

import (
	"bytes"
	"crypto/x509"
	"encoding/pem"
	"errors"
)

// Authorities returns the certificates of a PEM file that clients' certificates are checked against.
func Authorities(data []byte) (all []*x509.Certificate, _ error) {
	c, err := split(data)
	switch {
	case err != nil:
		return nil, err
	case len(c.Key) > 0:
		return nil, errors.New("it has a private key, which all of the proxy's nodes would get: give only the CAs' certificates")
	case len(c.Chain) == 0:
		return nil, errors.New("it has no certificate in PEM form: give the CA's, and convert a DER file with 'openssl x509 -inform der'")
	case bytes.Contains(data, []byte("-----BEGIN X509 CRL")):
		return nil, errors.New("it has a revocation list, which the proxy doesn't check: give only the CAs' certificates")
	}
	for block, rest := pem.Decode(c.Chain); block != nil; block, rest = pem.Decode(rest) {
		cert, err := x509.ParseCertificate(block.Bytes)
		if err != nil {
			return nil, unreadable(len(all)+1, err)
		}
		all = append(all, cert)
	}
	return all, nil
}
