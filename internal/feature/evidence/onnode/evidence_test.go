package onnode

import (
	"testing"
	"time"

	"connectrpc.com/connect"

	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/internal/testkit/bubbletest"
)

// TestEvidence: a user's connection to port 8080 and one of trace 7 to port 8081 have just been dropped.
func TestEvidence(t *testing.T) {
	for name, tc := range map[string]struct {
		req               *shoalv1.EvidenceRequest
		connections, ways int
	}{
		"a trace gets its own connection":      {&shoalv1.EvidenceRequest{Tag: 7}, 1, 0},
		"another trace doesn't":                {&shoalv1.EvidenceRequest{Tag: 8}, 0, 0},
		"the record waits for the verdict":     {&shoalv1.EvidenceRequest{Ports: []uint32{8080}}, 0, 1},
		"port 0 stands for all":                {&shoalv1.EvidenceRequest{Ports: []uint32{0}}, 0, 1},
		"a trace isn't in the record":          {&shoalv1.EvidenceRequest{Ports: []uint32{8081}}, 0, 0},
		"a live trace gets users' connections": {&shoalv1.EvidenceRequest{Ports: []uint32{8080}, Live: true}, 1, 0},
		"but not those of other ports":         {&shoalv1.EvidenceRequest{Ports: []uint32{22}, Live: true}, 0, 0},
	} {
		t.Run(name, func(t *testing.T) {
			bubbletest.Run(t, func(t *testing.T) {
				n := new(node).start(t)
				n.drop(8080, 0)
				n.drop(8081, 7)
				resp, err := n.Evidence(t.Context(), tc.req)
				if err != nil || len(resp.GetConnections()) != tc.connections || len(resp.GetWays()) != tc.ways {
					t.Errorf("got %v and %v, want %d connections and %d ways", resp, err, tc.connections, tc.ways)
				}
			})
		})
	}
}

func TestTraceKeepsTheCaptureOn(t *testing.T) {
	bubbletest.Run(t, func(t *testing.T) {
		n := (&node{busy: true}).start(t)
		want := func(on bool, when string) {
			t.Helper()
			n.with(func() {
				if n.capturing != on {
					t.Errorf("%s: capturing=%t", when, n.capturing)
				}
			})
		}
		want(false, "before the trace")
		if _, err := n.Evidence(t.Context(), &shoalv1.EvidenceRequest{Tag: 7, Watch: true}); err != nil {
			t.Fatal(err)
		}
		time.Sleep(maxWait)
		want(true, "during the trace")
		time.Sleep(lease - maxWait + time.Second)
		want(false, "after its lease")
	})
}

func TestTracesAreBounded(t *testing.T) {
	bubbletest.Run(t, func(t *testing.T) {
		n := new(node).start(t)
		watch := func(tag uint32, on bool) error {
			_, err := n.Evidence(t.Context(), &shoalv1.EvidenceRequest{Tag: tag, Watch: on})
			return err
		}
		for i := range uint32(maxTraces) {
			if err := watch(1+i, true); err != nil {
				t.Fatal(err)
			}
		}
		if err := watch(1000, true); connect.CodeOf(err) != connect.CodeResourceExhausted {
			t.Errorf("one trace too many: %v", err)
		}
		if err := watch(1, true); err != nil {
			t.Errorf("a trace renews its lease: %v", err)
		}
		if err := watch(1, false); err != nil {
			t.Errorf("a trace ends: %v", err)
		}
		if err := watch(1000, true); err != nil {
			t.Errorf("after that: %v", err)
		}
	})
}
