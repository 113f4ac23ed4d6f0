package onnode

import (
	"net/netip"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/shoalnet/shoal/internal/testkit/bubbletest"
)

func TestLinkWithoutWayBack(t *testing.T) {
	bubbletest.Run(t, func(t *testing.T) {
		n := newNode(t, 0, filepath.Join(t.TempDir(), "holders.json"))
		n.with(func() { n.device = "eth1" })
		n.assign(1)
		n.expect(t, 5*time.Second, 1)
		f, found := n.snapshot.Load().states[0].finding()
		if !found || !strings.Contains(f.Message, "eth1 has neither") || !strings.Contains(f.Hint, "ip rule add from 10.0.1.0") {
			t.Errorf("without a router: %+v", f)
		}
		n.with(func() { n.router = netip.MustParseAddr("10.0.1.254") })
		n.expect(t, 5*time.Second, 1)
		if f, found := n.snapshot.Load().states[0].finding(); found {
			t.Errorf("with a router: %+v", f)
		}
	})
}
