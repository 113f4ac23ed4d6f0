package onnode

import (
	"slices"
	"testing"

	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/internal/testkit/bubbletest"
	"github.com/shoalnet/shoal/spec"
)

// TestAttemptIsChecked: above all, the right to send from a task never opens a socket in the host's namespace.
func TestAttemptIsChecked(t *testing.T) {
	view := &spec.View{Sandboxes: []spec.Sandbox{{Task: "a", Netns: "of-a"}, {Task: "on-host"}}}
	w := New(Config{Name: func() string { return "node1" }, Routes: func() bool { return false }, View: func() *spec.View { return view }})
	type request = shoalv1.AttemptRequest
	for name, change := range map[string]func(*request){
		"":                        func(*request) {},
		"an unknown task":         func(r *request) { r.Task = "b" },
		"a task of the host":      func(r *request) { r.Task = "on-host" },
		"the host's ARP":          func(r *request) { r.Protocol, r.DstPort = "arp", 0 },
		"a name":                  func(r *request) { r.Dst = "web" },
		"a group":                 func(r *request) { r.Dst = "239.1.1.1" },
		"an unasked-for datagram": func(r *request) { r.Protocol = spec.UDP },
		"an unasked-for request":  func(r *request) { r.Url = "http://web/" },
		"a high port":             func(r *request) { r.DstPort = 65536 + 80 },
		"a flood":                 func(r *request) { r.Count = maxCount + 1 },
		"a long wait":             func(r *request) { r.WaitMs = 1 << 62 },
	} {
		req := &request{Task: "a", Protocol: spec.TCP, Dst: "10.0.1.2", DstPort: 80, Tag: 1, Count: 1, WaitMs: 1}
		change(req)
		if a, err := w.attemptOf(t.Context(), req); (err == nil) != (name == "") || err == nil && a.Netns != "of-a" {
			t.Errorf("%q: %+v, %v", name, a, err)
		}
	}
}

func TestAttemptNumbersItsConnections(t *testing.T) {
	bubbletest.Run(t, func(t *testing.T) {
		req := &shoalv1.AttemptRequest{Task: "web1", Protocol: spec.TCP, Dst: "10.0.1.2", DstPort: 80, Tag: 7, Count: 2, WaitMs: 1}
		resp, err := new(node).start(t).Attempt(t.Context(), req)
		if err != nil {
			t.Fatal(err)
		}
		var numbers []uint32
		for _, r := range resp.GetResults() {
			numbers = append(numbers, r.GetNumber())
		}
		if want := []uint32{0x700, 0x701}; !slices.Equal(numbers, want) {
			t.Errorf("the numbers are %x, want %x", numbers, want)
		}
	})
}
