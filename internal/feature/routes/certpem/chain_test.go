package certpem

import (
	"crypto/ed25519"
	"crypto/rand"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"strings"
	"testing"
	"time"

	"github.com/shoalnet/shoal/internal/feature/routes/certpem/certpemtest"
)

// chainOf returns a host's certificate, that of its issuer, and the host's key.
func chainOf(t *testing.T, issuerEnds time.Time) (leaf, issuer, key string) {
	t.Helper()
	encode := func(kind string) func([]byte, error) string {
		return func(der []byte, err error) string {
			if err != nil {
				t.Fatal(err)
			}
			return string(pem.EncodeToMemory(&pem.Block{Type: kind, Bytes: der}))
		}
	}
	public, private, _ := ed25519.GenerateKey(rand.Reader)
	root := &x509.Certificate{Subject: pkix.Name{CommonName: "root"}}
	ca := &x509.Certificate{Subject: pkix.Name{CommonName: "issuer"}, NotAfter: issuerEnds}
	host := &x509.Certificate{DNSNames: []string{"shop.org"}, NotAfter: time.Now().Add(time.Hour),
		IssuingCertificateURL: []string{"http://ca.test/issuer"}}
	return encode("CERTIFICATE")(x509.CreateCertificate(rand.Reader, host, ca, public, private)),
		encode("CERTIFICATE")(x509.CreateCertificate(rand.Reader, ca, root, public, private)),
		encode("PRIVATE KEY")(x509.MarshalPKCS8PrivateKey(private))
}

func TestDamagedChains(t *testing.T) {
	now := time.Now()
	leaf, issuer, key := chainOf(t, now.Add(time.Hour))
	_, other, _ := chainOf(t, now.Add(time.Hour))
	oldLeaf, expired, oldKey := chainOf(t, now.Add(-time.Hour))
	for file, want := range map[string]string{
		leaf + issuer + key:                          "",
		leaf + issuer[:100] + "\n" + key:             "damaged",
		leaf + issuer[40:] + key:                     "damaged",
		leaf + issuer[:29] + "A" + issuer[30:] + key: "damaged",
		leaf + other + key:                           "hasn't signed",
		oldLeaf + expired + oldKey:                   "expired",
	} {
		err := CheckFile([]byte(file), []string{"shop.org"}, now)
		if (err == nil) != (want == "") || err != nil && !strings.Contains(err.Error(), want) {
			t.Errorf("%s\ngot %v, want %q", file, err, want)
		}
	}
	if text, certain := Gap([]byte(leaf), now); text == "" || !certain {
		t.Errorf("without its issuer: %q, %v", text, certain)
	}
	if text, _ := Gap([]byte(leaf+issuer), now); text != "" {
		t.Error(text)
	}
}

// An unknown curve stands for all that other programs accept, and Go doesn't. A new copy of such a file doesn't help.
func TestUnsupportedCertificates(t *testing.T) {
	now := time.Now()
	leaf, _, key := chainOf(t, now.Add(time.Hour))
	valid := certpemtest.Valid("shop.org")
	block, _ := pem.Decode(valid.Chain)
	const p256, p192 = "\x2a\x86\x48\xce\x3d\x03\x01\x07", "\x2a\x86\x48\xce\x3d\x03\x01\x01"
	block.Bytes = []byte(strings.Replace(string(block.Bytes), p256, p192, 1))
	odd := string(pem.EncodeToMemory(block))
	for file, want := range map[string]string{leaf + odd + key: "number 2", odd + string(valid.Key): "number 1"} {
		err := CheckFile([]byte(file), []string{"shop.org"}, now)
		if err == nil || !strings.Contains(err.Error(), want) || !strings.Contains(err.Error(), "doesn't support") {
			t.Errorf("certificate %s: %v", want, err)
		}
	}
}
