package routecerts

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/shoalnet/shoal/internal/feature/routes/certpem/certpemtest"
	"github.com/shoalnet/shoal/internal/state"
	"github.com/shoalnet/shoal/spec"
)

func TestSecondCertificateOfASecretIsWatched(t *testing.T) {
	now, first := time.Now(), certpemtest.Valid("shop.org")
	var host state.Host
	host.Host, host.Secret = "shop.org", "both"
	for _, c := range []struct {
		days       int
		host, want string
	}{{60, "shop.org", spec.CertificateValid}, {1, "shop.org", spec.CertificateExpiring}, {-1, "other.org", spec.CertificateValid}} {
		second := certpemtest.RSA(now.AddDate(0, 0, c.days), c.host)
		both := spec.Certificate{Chain: slices.Concat(first.Chain, second.Chain), Key: slices.Concat(first.Key, second.Key)}
		info := situation{host: host, certificate: both}.describe(now)
		if info.State != c.want || strings.Contains(info.Message, "RSA") == (c.want == spec.CertificateValid) {
			t.Errorf("%+v: got %v", c, info)
		}
	}
}
