package chaos

import (
	"context"
	"fmt"
	"sync"
	"time"

	"github.com/shoalnet/shoal/internal/base/sleep"
	"github.com/shoalnet/shoal/internal/testkit/calm"
)

// checkCalm wants that no agent spins while the faults last.
func (w *world) checkCalm(ctx context.Context) {
	pids := map[string]int{}
	for _, n := range w.lab.NodeList {
		if n.Running() {
			pids[n.Name] = n.PID
		}
	}
	shares, err := calm.Await(ctx, pids)
	switch {
	case ctx.Err() != nil:
	case err != nil:
		w.problem("agents with %s: %v", w.lasting(), err)
	default:
		w.say("  calm: %s", shares)
	}
}

// silentResolver drops the queries to the clients' resolver, while one client keeps asking for
// external names.
func (w *world) silentResolver(ctx context.Context) (*fault, error) {
	n, err := w.victim()
	if err != nil {
		return nil, err
	}
	ns, err := w.namespaceOf(n, w.client(n))
	if err != nil {
		return nil, errNobody
	}
	w.say("  fault: the resolver is silent, and %s keeps asking it", w.client(n))
	if err := inNetns(ctx, w.underlay(), "nft", "add table inet resolver; "+
		"add chain inet resolver input { type filter hook input priority 0; }; add rule inet resolver input udp dport 53 drop"); err != nil {
		return nil, err
	}
	ctx, stop := context.WithCancel(ctx)
	var asking sync.WaitGroup
	asking.Go(func() {
		for i := 0; sleep.For(ctx, 500*time.Millisecond); i++ {
			asking.Go(func() { _, _, _ = ask(ctx, ns, fmt.Sprintf("n%d.example.test", i)) }) // no answer comes
		}
	})
	return &fault{heal: func(ctx context.Context) error {
		stop()
		asking.Wait()
		return inNetns(ctx, w.underlay(), "nft", "delete table inet resolver")
	}}, nil
}
