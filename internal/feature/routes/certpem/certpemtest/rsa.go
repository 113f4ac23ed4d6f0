package certpemtest

import (
	"crypto/rand"
	"crypto/rsa"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"time"

	"github.com/shoalnet/shoal/spec"
)

// RSA returns a self-signed certificate with an RSA key that is valid until a time, or panics.
func RSA(until time.Time, hosts ...string) spec.Certificate {
	template := &x509.Certificate{Subject: pkix.Name{CommonName: "rsa"}, NotBefore: until.AddDate(-1, 0, 0), NotAfter: until, DNSNames: hosts}
	key := must(rsa.GenerateKey(rand.Reader, 2048))
	der := must(x509.CreateCertificate(rand.Reader, template, template, key.Public(), key))
	return spec.Certificate{
		Hosts: hosts,
		Chain: pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: der}),
		Key:   pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: must(x509.MarshalPKCS8PrivateKey(key))}),
	}
}
