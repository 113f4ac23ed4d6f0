package claims

import (
	"log/slog"
	"net/netip"
	"testing"

	"github.com/shoalnet/shoal/spec"
)

// Without managers, only a later task of the same service gets an address that they gave to another.
func TestSuccessorCountsWithoutManagers(t *testing.T) {
	for _, c := range []struct {
		had, claimed uint64
		service      string
		refused      bool
	}{{5, 9, "db", false}, {9, 5, "db", true}, {0, 9, "db", true}, {5, 9, "other", true}} {
		old := spec.Endpoint{Task: "t1", Node: "n2", Network: "app", Service: "db", Tenure: c.had,
			Addrs: []netip.Addr{netip.MustParseAddr("10.0.0.9")}}
		next := old
		next.Task, next.Node, next.Service, next.Tenure = "t2", "n3", c.service, c.claimed
		all := newClaims("n1", slog.New(slog.DiscardHandler))
		all.remember([]spec.Endpoint{old})
		if got := all.refused(next); got != c.refused {
			t.Errorf("%+v: refused is %t", c, got)
		}
	}
}
