package control

import (
	"testing"

	"github.com/hashicorp/go-hclog"

	"github.com/shoalnet/shoal/internal/peer"
)

// TestClosedInboundTakesNoConnections: a refused or stalled snapshot closes the connections of its sender, which
// connects again before the library has noticed that.
func TestClosedInboundTakesNoConnections(t *testing.T) {
	tr := &transport{inbound: map[string]*inbound{}}
	in := &inbound{
		t: tr, caller: peer.Caller{ID: "a"}, done: make(chan struct{}),
		trans: newNetworkTransport(&handLayer{done: make(chan struct{})}, hclog.NewNullLogger()),
	}
	tr.inbound["a"] = in
	if in.close(); tr.inbound["a"] != nil {
		t.Error("the peer's next connection would be added to those that are closed")
	}
}
