package certpem

import (
	"bytes"
	"crypto/x509"
	"crypto/x509/pkix"
	"slices"
	"testing"

	"github.com/shoalnet/shoal/internal/feature/routes/certpem/certpemtest"
	"github.com/shoalnet/shoal/spec"
)

func TestPairs(t *testing.T) {
	ca := certpemtest.Valid("ca.org")
	template := x509.Certificate{Subject: pkix.Name{CommonName: "shop"}, DNSNames: []string{"shop.org"}}
	a, b := certpemtest.Signed(ca, template), certpemtest.Signed(ca, template)
	leafA, leafB := blocks(a.Chain)[0], blocks(b.Chain)[0]
	for name, c := range map[string]struct {
		file [][]byte
		want []spec.Certificate
	}{
		"one":               {[][]byte{a.Chain, a.Key}, []spec.Certificate{a}},
		"two files":         {[][]byte{a.Chain, a.Key, b.Chain, b.Key}, []spec.Certificate{a, b}},
		"the issuer last":   {[][]byte{a.Key, b.Key, leafA, leafB, ca.Chain}, []spec.Certificate{a, b}},
		"the issuer once":   {[][]byte{a.Chain, a.Key, leafB, b.Key}, []spec.Certificate{a, b}},
		"with the CA's key": {[][]byte{a.Chain, a.Key, ca.Key}, []spec.Certificate{a}},
		"a spare key":       {[][]byte{a.Chain, a.Key, b.Key}, []spec.Certificate{a}},
		"only keys":         {[][]byte{a.Key, b.Key}, []spec.Certificate{{Key: a.Key}}},
	} {
		got := Pairs(Split(slices.Concat(c.file...)))
		if !slices.EqualFunc(got, c.want, func(g, w spec.Certificate) bool {
			return bytes.Equal(g.Chain, w.Chain) && bytes.HasPrefix(g.Key, w.Key)
		}) {
			t.Errorf("%s: got %d pairs, want %d, or their chains or keys differ", name, len(got), len(c.want))
		}
	}
}
