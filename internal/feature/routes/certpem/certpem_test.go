package certpem

import (
	"bytes"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"strings"
	"testing"
	"time"

	"github.com/shoalnet/shoal/internal/feature/routes/certpem/certpemtest"
)

func TestCheck(t *testing.T) {
	now := time.Now()
	good, other := certpemtest.Valid("Shop.org", "*.shop.org"), certpemtest.Valid("other.org")
	chain, key, file := string(good.Chain), string(good.Key), certpemtest.File
	for _, c := range []struct{ name, data, host, want string }{
		{"plain", chain + string(other.Chain) + key, "shop.org", ""},
		{"key first", key + chain, "a.shop.org", ""},
		{"from Windows", strings.ReplaceAll("\ufeff"+chain+"\ufeff"+key, "\n", "\r\n"), "*.shop.org", ""},
		{"indented", "  " + strings.ReplaceAll(chain+key, "\n", "\n  "), "shop.org", ""},
		{"joined without a line end", "\ufeff" + strings.TrimSpace(chain) + "\ufeff" + key, "shop.org", ""},
		{"UTF-16", "\xff\xfe" + strings.Join(strings.Split(chain+key, ""), "\x00") + "\x00", "shop.org", ""},
		{"no line end", strings.TrimSpace(chain) + key, "shop.org", ""},
		{"with text", "Bag Attributes\n" + chain + "subject=x\n" + key, "shop.org", ""},
		{"two labels", chain + key, "a.b.shop.org", "and not for a.b.shop.org"},
		{"wildcard host", file(other), "*.org", "and not for *.org"},
		{"no names", file(certpemtest.Valid()), "shop.org", "no subject alternative names"},
		{"no key", chain, "shop.org", "no private key"},
		{"no certificate", key, "shop.org", "no certificate"},
		{"another key", chain + string(other.Key), "shop.org", "no pair"},
		{"chain first", string(other.Chain) + chain + key, "shop.org", "comes first"},
		{"passphrase", chain + strings.ReplaceAll(key, "PRIVATE", "ENCRYPTED PRIVATE"), "shop.org", "passphrase"},
		{"expired", file(certpemtest.SelfSigned(now.Add(-2*time.Hour), now.Add(-time.Hour), "a")), "a", "expired at"},
		{"early", file(certpemtest.SelfSigned(now.Add(time.Hour), now.Add(2*time.Hour), "a")), "a", "not valid before"},
	} {
		split := Split([]byte(c.data))
		split.Hosts = []string{c.host}
		if err := Check(split, now); (err == nil) != (c.want == "") || err != nil && !strings.Contains(err.Error(), c.want) {
			t.Errorf("%s: got %v, want %q", c.name, err, c.want)
		}
	}
}

func FuzzSplit(f *testing.F) {
	file := certpemtest.File(certpemtest.Valid("a.test"))
	for _, seed := range []string{file, file[:len(file)/2], file[40:], "-----BEGIN -----BEGIN "} {
		f.Add([]byte(seed))
	}
	f.Fuzz(func(t *testing.T, data []byte) {
		c := Split(data)
		if err := Check(c, time.Now()); err != nil {
			return
		}
		if _, err := Leaf(c.Chain); err != nil || !bytes.Equal(Split(c.Chain).Chain, c.Chain) || Split(c.Chain).Key != nil {
			t.Errorf("an accepted chain is unusable or has a key: %v", err)
		}
	})
}

func TestChainWarning(t *testing.T) {
	ca := certpemtest.Valid("ca.org")
	signer, err := tls.X509KeyPair(ca.Chain, ca.Key)
	if err != nil {
		t.Fatal(err)
	}
	der, err := x509.CreateCertificate(rand.Reader, &x509.Certificate{Subject: pkix.Name{CommonName: "leaf"}, DNSNames: []string{"shop.org"}},
		signer.Leaf, signer.Leaf.PublicKey, signer.PrivateKey)
	if err != nil {
		t.Fatal(err)
	}
	leaf := string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: der}))
	for file, warns := range map[string]bool{
		leaf + string(ca.Key): true, leaf + certpemtest.File(ca): false, certpemtest.File(ca): false, leaf: false, "password": false,
	} {
		if got := ChainWarning([]byte(file)); (got != "") != warns {
			t.Errorf("%s gets the warning %q", file, got)
		}
	}
}
