package server

import (
	"crypto/tls"
	"crypto/x509"
	"slices"
	"testing"
	"time"

	"github.com/shoalnet/shoal/internal/feature/routes/certpem/certpemtest"
	"github.com/shoalnet/shoal/internal/feature/routes/wire"
	"github.com/shoalnet/shoal/spec"
)

func TestClientsGetTheFirstCertificateThatTheyAccept(t *testing.T) {
	r, now := newRig(t), time.Now()
	ec, rsa := certpemtest.Valid("shop.test"), certpemtest.RSA(now.Add(time.Hour), "shop.test")
	expired := certpemtest.SelfSigned(now.Add(-2*time.Hour), now.Add(-time.Hour), "shop.test")
	onlyRSA, onlyEC := []uint16{tls.TLS_ECDHE_RSA_WITH_AES_128_GCM_SHA256}, []uint16{tls.TLS_ECDHE_ECDSA_WITH_AES_128_GCM_SHA256}
	for name, c := range map[string]struct {
		first, second spec.Certificate
		suites        []uint16
		want          x509.PublicKeyAlgorithm
	}{
		"ECDSA first":            {ec, rsa, nil, x509.ECDSA},
		"RSA first":              {rsa, ec, nil, x509.RSA},
		"a client with only RSA": {ec, rsa, onlyRSA, x509.RSA},
		"a client without RSA":   {rsa, ec, onlyEC, x509.ECDSA},
		"the first has expired":  {expired, rsa, nil, x509.RSA},
	} {
		r.change(wire.Update{Certificates: map[string]*wire.Certificate{
			"shop.test": {Chain: slices.Concat(c.first.Chain, c.second.Chain), Key: slices.Concat(c.first.Key, c.second.Key)}}})
		config := &tls.Config{ServerName: "shop.test", InsecureSkipVerify: true, CipherSuites: c.suites}
		if c.suites != nil {
			config.MaxVersion = tls.VersionTLS12
		}
		conn, err := tls.Dial("tcp", r.secure, config)
		if err != nil {
			t.Errorf("%s: %v", name, err)
			continue
		}
		if got := conn.ConnectionState().PeerCertificates; len(got) != 1 || got[0].PublicKeyAlgorithm != c.want {
			t.Errorf("%s: %d certificates, the first with %v; want one with %v", name, len(got), got[0].PublicKeyAlgorithm, c.want)
		}
		conn.Close()
	}
}
