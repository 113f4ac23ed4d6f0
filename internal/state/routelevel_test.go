package state

import (
	"errors"
	"testing"

	"github.com/shoalnet/shoal/internal/base/levels"
	"github.com/shoalnet/shoal/spec"
)

// TestOlderNodesServeNoRoutesWithNewerGuards: a node that the managers refuse still gets its assignment, and would ignore the guards.
func TestOlderNodesServeNoRoutesWithNewerGuards(t *testing.T) {
	c := newCluster(t)
	worker := c.joinAll(2)[1].id
	setLevel := func(level int) {
		n, _ := c.s.NodeByID(worker)
		n.Level = level
		c.must(Command{UpsertNode: &UpsertNode{Node: n}})
	}
	setLevel(levels.V1_0)
	for _, option := range []string{"client-ca=ca", "reject-encoded=slash", "challenge=tls-alpn", "rewrite-location"} {
		if err := c.respecify("shop", routed("a_b.test:80", "a.test:80,"+option)); !errors.Is(err, ErrLevel) {
			t.Errorf("%s beside an older node: %v", option, err)
		}
	}
	byTLS := Command{UpdateProxy: &UpdateProxy{Settings: ProxySettings{Issuer: spec.Issuer{Challenge: spec.ChallengeTLSALPN}}}}
	if err := c.apply(byTLS).Err; !errors.Is(err, ErrLevel) {
		t.Errorf("the cluster's challenge beside an older node: %v", err)
	}

	setLevel(levels.V1_1)
	c.mustRespecify("shop", routed("a.test:80,reject-encoded=slash"))
	if !c.s.RunsProxy(worker) {
		t.Error("a node that knows reject-encoded runs no proxy")
	}
	setLevel(levels.V1_0)
	if c.s.RunsProxy(worker) {
		t.Error("an older node runs the proxy")
	}
	c.mustRespecify("shop", routed("a.test:80,compress,without=reject-encoded"))
	if !c.s.RunsProxy(worker) {
		t.Error("without the option, the older node runs no proxy")
	}
}
