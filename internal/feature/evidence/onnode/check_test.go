package onnode

import (
	"errors"
	"strings"
	"testing"
	"time"

	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/internal/diagnosis/cause"
	"github.com/shoalnet/shoal/internal/feature/trace"
	"github.com/shoalnet/shoal/internal/node/doctor"
	"github.com/shoalnet/shoal/internal/testkit/bubbletest"
)

// byRule returns a computed way that ends at a rule of the host.
func byRule(code string) *shoalv1.TraceResponse {
	return &shoalv1.TraceResponse{
		End: trace.Dropped, Reason: "rule 7 drops it", Hint: "delete rule 7", Cause: &shoalv1.Cause{Code: code},
		Steps: []*shoalv1.TraceResponse_Step{{Where: "host", Rule: "7"}},
	}
}

func TestCheck(t *testing.T) {
	noEBPF := errors.New("it has no eBPF")
	for _, tc := range []struct {
		name string
		node *node
		play func(*node)
		want string // in the last finding
	}{
		{"no traffic", &node{},
			func(*node) {},
			"ok: no path loses all its connections"},
		{"drops for a short time", &node{},
			func(n *node) { n.dropFor(20, 1) },
			"ok: no path loses all its connections"},
		{"drops for long", &node{},
			func(n *node) { n.dropFor(31, 1) },
			"warn: all connections from 203.0.113.9 to web at port 8080/tcp have failed for 31s: dropped at node1: the first packet"},
		{"the computed way names the rule", &node{walked: byRule(cause.HostFirewall)},
			func(n *node) { n.dropFor(31, 1) },
			"have failed for 31s: dropped at node1: rule 7 drops it (delete rule 7)"},
		{"a rule of Shoal isolates on purpose", &node{walked: byRule(cause.Other)},
			func(n *node) { n.dropFor(31, 1) },
			"ok: no path loses all its connections"},
		{"too many faults to list", &node{},
			func(n *node) { n.dropFor(31, maxFaults+2) },
			"warn: all connections fail on more paths (2)"},
		{"a busy node", &node{busy: true},
			func(*node) { time.Sleep(time.Minute) },
			"ok: no path is known to lose all its connections; this node is busy"},
		{"drops on a busy node", &node{busy: true},
			func(n *node) { n.dropFor(35, 1) },
			"have failed for 35s: dropped at node1"},
		{"a busy node reads conntrack", &node{busy: true},
			func(n *node) { n.hangFor(31) },
			"have failed for 31s: lost at or after node1"},
		{"no eBPF", &node{noEBPF: noEBPF},
			func(*node) {},
			"ok: conntrack shows no path on which all handshakes hang; this node can't see drops or later packets, because it has no eBPF"},
		{"no eBPF, and handshakes hang", &node{noEBPF: noEBPF},
			func(n *node) { n.hangFor(31) },
			"have failed for 31s: lost at or after node1"},
	} {
		t.Run(tc.name, func(t *testing.T) {
			bubbletest.Run(t, func(t *testing.T) {
				tc.play(tc.node.start(t))
				checks := doctor.Run(t.Context(), &doctor.Node{}, tc.node.Check).GetChecks()
				last := checks[len(checks)-1]
				got := last.GetStatus() + ": " + last.GetMessage() + " (" + last.GetHint() + ")"
				if !strings.Contains(got, tc.want) {
					t.Errorf("got %q, want %q", got, tc.want)
				}
			})
		})
	}
}

func TestFailedWays(t *testing.T) {
	bubbletest.Run(t, func(t *testing.T) {
		n := new(node).start(t)
		n.dropFor(5, 1)
		if ways := n.Failed(t.Context()); len(ways) != 1 || !ways[0].GetFailing() || ways[0].GetBroken() {
			t.Errorf("after 5 s: %v, want one way that is failing, but not broken", ways)
		}
		n.dropFor(26, 1)
		if ways := n.Failed(t.Context()); len(ways) != 1 || ways[0].GetFailed() != 31 || !ways[0].GetBroken() {
			t.Errorf("after 31 s: %v, want one broken way with 31 failures", ways)
		}
	})
}
