package host

import (
	"net/netip"
	"testing"
	"time"

	vnl "github.com/vishvananda/netlink/nl"

	"github.com/shoalnet/shoal/internal/feature/evidence"
	"github.com/shoalnet/shoal/internal/kernel/nft"
)

func TestOutcomeOfAnEntry(t *testing.T) {
	client := netip.MustParseAddrPort("203.0.113.9:40000")
	asked, server := netip.MustParseAddrPort("192.0.2.1:8080"), netip.MustParseAddrPort("10.0.1.3:80")
	for name, tc := range map[string]struct {
		entry nft.Conn
		state string
		stage evidence.Stage
	}{
		"no answer":          {nft.Conn{TCPState: vnl.TCP_CONNTRACK_SYN_SENT}, evidence.Failed, evidence.FirstPacket},
		"no acknowledgement": {nft.Conn{TCPState: vnl.TCP_CONNTRACK_SYN_RECV}, evidence.Failed, evidence.FirstAnswer},
		"established":        {nft.Conn{TCPState: vnl.TCP_CONNTRACK_ESTABLISHED, Assured: true}, evidence.Answered, 0},
	} {
		tc.entry.Orig, tc.entry.Reply = nft.Tuple{Src: client, Dst: asked}, nft.Tuple{Src: server, Dst: client}
		o := outcomeOf(tc.entry, &evidence.Place{Kind: evidence.InHost}, time.Unix(1e9, 0))
		if o.State != tc.state || o.Stage != tc.stage {
			t.Errorf("%s: %s at stage %d, want %s at stage %d", name, o.State, o.Stage, tc.state, tc.stage)
		}
		if o.Opening[0].Dst != asked || o.Opening[1].Dst != server {
			t.Errorf("%s: the trail doesn't show the NAT: %+v", name, o.Opening)
		}
	}
}
