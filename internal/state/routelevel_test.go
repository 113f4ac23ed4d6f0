package state

import (
	"errors"
	"slices"
	"testing"

	"github.com/shoalnet/shoal/spec"
)

func TestOlderNodesServeNoRoutesWithNewerGuards(t *testing.T) {
	c := newCluster(t)
	worker := c.joinAll(2)[1].id
	setLevel := func(level int) {
		n, _ := c.s.NodeByID(worker)
		n.Level = level
		c.must(Command{UpsertNode: &UpsertNode{Node: n}})
	}
	setLevel(25)
	for _, option := range []string{"client-ca=ca", "reject-encoded=slash", "challenge=tls-alpn"} {
		if err := c.respecify("shop", routed("a_b.test:80", "a.test:80,"+option)); !errors.Is(err, ErrLevel) {
			t.Errorf("%s beside an older node: %v", option, err)
		}
	}
	byTLS := Command{UpdateProxy: &UpdateProxy{Settings: ProxySettings{Issuer: spec.Issuer{Challenge: spec.ChallengeTLSALPN}}}}
	if level, _ := byTLS.Need(); level != 26 || !errors.Is(c.apply(byTLS).Err, ErrLevel) {
		t.Errorf("the cluster's challenge needs level %d, or is accepted beside an older node", level)
	}

	setLevel(28)
	if err := c.respecify("shop", routed("a.test:80,reject-encoded=slash,rewrite-location")); !errors.Is(err, ErrLevel) {
		t.Errorf("rewrite-location beside an older node: %v", err)
	}
	if level, option := (spec.Route{Host: "a.test", Options: "pass-preflight,basic-auth=users"}).NeedsLevel(); level != 29 {
		t.Errorf("pass-preflight needs level %d, for %s", level, option)
	}

	setLevel(29)
	c.mustRespecify("shop", routed("a.test:80,rewrite-location"))
	if !c.s.RunsProxy(worker) {
		t.Error("a node that knows rewrite-location runs no proxy")
	}
	setLevel(28)
	if c.s.RunsProxy(worker) {
		t.Error("a downgraded node runs a proxy that can't parse rewrite-location")
	}

	setLevel(26)
	c.mustRespecify("shop", routed("a.test:80,reject-encoded=slash"))
	a, _ := c.s.AssignmentFor(worker)
	unparsable := func(text string) bool { _, err := spec.ParseConstraint(text); return err != nil }
	if !c.s.RunsProxy(worker) || !slices.ContainsFunc(a.Proxy.Constraints, unparsable) {
		t.Errorf("with %q, the node runs no proxy, or would run one after a downgrade", a.Proxy.Constraints)
	}
	setLevel(25)
	if c.s.RunsProxy(worker) {
		t.Error("a downgraded node runs the proxy")
	}
	c.mustRespecify("shop", routed("a.test:80,compress,without=reject-encoded"))
	if !c.s.RunsProxy(worker) {
		t.Error("without the option, the older node runs no proxy")
	}
}
