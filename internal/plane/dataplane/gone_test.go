package dataplane

import (
	"context"
	"net/netip"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/shoalnet/shoal/internal/testkit/bubbletest"
)

func TestGoneVIPsAreHandledTogether(t *testing.T) {
	bubbletest.Run(t, func(t *testing.T) {
		g, calls := newGoneVIPs(), make(chan []netip.Addr, 1000)
		go g.run(t.Context(), func(_ context.Context, vips map[string][]netip.Addr) {
			calls <- vips["app"]
			time.Sleep(time.Second)
		})
		var want []netip.Addr
		for a := netip.MustParseAddr("10.0.0.1"); len(want) < cap(calls); a = a.Next() {
			want = append(want, a)
			g.add(map[string][]netip.Addr{"app": {a}, "other": {a}})
			g.add(nil)
			synctest.Wait()
		}
		time.Sleep(time.Minute)
		if len(calls) != 2 {
			t.Fatalf("%d calls, want one for the first address and one for the others", len(calls))
		}
		if got := slices.Concat(<-calls, <-calls); !slices.Equal(got, want) {
			t.Errorf("handled %d addresses, want each of %d once", len(got), len(want))
		}
	})
}
