package claims

import (
	"log/slog"
	"net/netip"
	"testing"
	"time"

	"github.com/shoalnet/shoal/spec"
)

// TestStandIn: a container that joins a service keeps its route, but is no backend by its own word.
func TestStandIn(t *testing.T) {
	c := newClaims("self", slog.New(slog.DiscardHandler))
	answer := func(no bool) {
		keys, eps := c.take(false)
		c.answered(keys, eps, map[uint32]bool{0: no}, nil, time.Now())
	}
	e := spec.Endpoint{Node: "n", Task: "t", Network: "app", Addrs: []netip.Addr{netip.MustParseAddr("10.0.0.5")}}
	c.refused(e)
	answer(false)
	e.Service = "shop"
	if !c.refused(e) {
		t.Fatal("it is a backend before the managers have said so")
	}
	if got := c.standIn(e); len(got) != 1 || got[0].Service != "" {
		t.Errorf("meanwhile it is %+v", got)
	}
	if answer(true); c.standIn(e) != nil {
		t.Error("a denied endpoint still counts")
	}
}
