package nft

import (
	"context"

	"github.com/shoalnet/shoal/internal/plane/ingress"
	"github.com/shoalnet/shoal/internal/plane/reconcile"
)

// ApplyAll implements reconcile.Batcher. Ports of different services share their transactions, and one look at the
// connections. If that fails, each is tried alone, so that the error is its own service's.
func (d *Dataplane) ApplyAll(ctx context.Context, ops []reconcile.Op) []error {
	errs := make([]error, len(ops))
	for i := 0; i < len(ops); {
		families, n := joinPorts(ops[i:])
		done := n > 1
		for _, op := range families {
			done = done && ctx.Err() == nil && d.do(ingress.NetnsOf(op.Target), func() error { return d.many(op) }) == nil
		}
		for end := i + max(n, 1); i < end; i++ {
			if !done {
				errs[i] = d.Apply(ctx, ops[i])
			}
		}
	}
	return errs
}

// joinPorts joins the first n operations, which do the same with ports, to one for each address family.
func joinPorts(ops []reconcile.Op) (families map[fam]ingress.Op, n int) {
	families = map[fam]ingress.Op{}
	first, _ := ops[0].(ingress.Op)
	for ; n < len(ops); n++ {
		op, _ := ops[n].(ingress.Op)
		if _, port := op.Target.(ingress.Port); !port || op.Verb != first.Verb || op.Verb == ingress.Refuse {
			break
		}
		joined, ok := families[famOf(op.Target)]
		if ok {
			joined.More = append(joined.More, op.Target)
		} else {
			joined = ingress.Op{Verb: op.Verb, Target: op.Target}
		}
		joined.More = append(joined.More, op.More...)
		families[famOf(op.Target)] = joined
	}
	return families, n
}
