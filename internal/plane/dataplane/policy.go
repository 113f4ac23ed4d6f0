package dataplane

import (
	"context"

	"github.com/shoalnet/shoal/internal/plane/fastpath"
	"github.com/shoalnet/shoal/internal/plane/policy"
	"github.com/shoalnet/shoal/internal/plane/reconcile"
)

// followed is a policy.Dataplane whose changes the fast path follows.
type followed struct {
	policy.Dataplane
	by fastpath.RuleFollower
}

// rulesOf returns the Dataplane of the plane policy.
func rulesOf(cfg Config) policy.Dataplane {
	if by, ok := cfg.FastPath.(fastpath.RuleFollower); ok && cfg.Policy != nil {
		return followed{cfg.Policy, by}
	}
	return cfg.Policy
}

func (f followed) Apply(ctx context.Context, op reconcile.Op) error {
	o, ok := op.(policy.Op)
	if !ok || o.Verb == policy.Delete { // that allows everything
		return f.Dataplane.Apply(ctx, op)
	}
	return f.by.ChangeRules(o.Network.Netns, func() error { return f.Dataplane.Apply(ctx, op) })
}
