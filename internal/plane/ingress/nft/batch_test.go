package nft

import (
	"net/netip"
	"slices"
	"testing"

	"github.com/shoalnet/shoal/internal/kernel/nl"
	"github.com/shoalnet/shoal/internal/plane/ingress"
	"github.com/shoalnet/shoal/internal/plane/reconcile"
	"github.com/shoalnet/shoal/spec"
)

// TestPortsTogether: a port that can't be made fails alone. Here it lacks the table of its family.
func TestPortsTogether(t *testing.T) {
	needKernel(t)
	l := newLab(t, "nft")
	l.replicas(1)
	n := l.nodes[0]
	want := ingress.Desired(n.view())
	var ops []reconcile.Op
	for i, to := range []string{"10.9.0.1:80", "[fd09::1]:80", "10.9.0.2:80"} {
		at := netip.MustParseAddrPort(to)
		port := ingress.Port{Published: uint16(20000 + i), Protocol: spec.TCP, To: at}
		ops = append(ops, ingress.Op{Verb: ingress.Put, Target: port})
	}
	other := ingress.Op{Verb: ingress.Delete, Target: ops[0].(ingress.Op).Target}
	if families, joined := joinPorts(slices.Concat(ops, []reconcile.Op{other})); joined != 3 || len(families) != 2 {
		t.Errorf("%d operations were joined to %v, want 3 in two families", joined, families)
	}
	if err := nl.Do(n.ns, func() error { return fam(true).delTable(n.ingress.table) }); err != nil {
		t.Fatal(err)
	}
	errs := n.ingress.ApplyAll(t.Context(), ops)
	have, err := n.ingress.Observe(t.Context(), want)
	if err != nil {
		t.Fatal(err)
	}
	for i, op := range ops {
		port := op.(ingress.Op).Target
		if made := have.Get(port.Key()) != nil; made != (errs[i] == nil) || made == ingress.Is6(port) {
			t.Errorf("%s: made: %t, error: %v", op, made, errs[i])
		}
	}
}
