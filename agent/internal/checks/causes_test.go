package checks

import (
	"context"
	"net/netip"
	"syscall"
	"testing"

	"github.com/shoalnet/shoal/internal/diagnosis/cause/oldtext"
	"github.com/shoalnet/shoal/internal/node/doctor"
	"github.com/shoalnet/shoal/spec"
)

// TestCausesAsOfOlderNodes checks that new and older nodes give a fault the same cause, so that it is one problem.
func TestCausesAsOfOlderNodes(t *testing.T) {
	addr := netip.MustParseAddr("192.0.2.2")
	seen := map[string]bool{}
	for _, err := range []error{nil, syscall.ECONNREFUSED, context.DeadlineExceeded} {
		replies := []nodeReply{{id: "b", name: "b", addr: addr, port: 2377, manager: true, err: err}}
		for name, found := range map[string][]doctor.Finding{
			"gossip":   gossipFindings("a", []spec.Peer{{ID: "b", Name: "b", Addr: addr}}, replies, 2, 7946),
			"managers": append(managerFindings(true, replies, nil, nil), managerFindings(true, replies, nil, err)...),
		} {
			for _, f := range found {
				if old := oldtext.Check(name, f.Message, f.Hint); f.Cause != old {
					t.Errorf("%q has the cause %q, and from an older node %q", f.Message, f.Cause, old)
				}
				seen[f.Cause.Code] = true
			}
		}
	}
	if delete(seen, ""); len(seen) != 6 {
		t.Errorf("the findings have the codes %v, want six", seen)
	}
}
