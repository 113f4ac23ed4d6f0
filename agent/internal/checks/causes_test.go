package checks

import (
	"context"
	"net/netip"
	"syscall"
	"testing"

	"github.com/shoalnet/shoal/internal/node/doctor"
	"github.com/shoalnet/shoal/spec"
)

// TestFindingsHaveCauses checks that each kind of fault has its own cause, by which several nodes' findings are one problem.
func TestFindingsHaveCauses(t *testing.T) {
	addr := netip.MustParseAddr("192.0.2.2")
	seen := map[string]bool{}
	for _, err := range []error{nil, syscall.ECONNREFUSED, context.DeadlineExceeded} {
		replies := []nodeReply{{id: "b", name: "b", addr: addr, port: 2377, manager: true, err: err}}
		for _, found := range [][]doctor.Finding{
			gossipFindings("a", []spec.Peer{{ID: "b", Name: "b", Addr: addr}}, replies, 2, 7946),
			managerFindings(true, replies, nil, nil),
			managerFindings(true, replies, nil, err),
		} {
			for _, f := range found {
				seen[f.Cause.Code] = true
			}
		}
	}
	if delete(seen, ""); len(seen) != 6 {
		t.Errorf("the findings have the codes %v, want six", seen)
	}
}
