package play

import (
	"context"
	"strings"
	"sync"

	"github.com/rogpeppe/go-internal/testscript"

	"github.com/shoalnet/shoal/integration/internal/days/plan"
)

// Verb returns the verb "step" of scenarios, which plan.Day.Scenario writes. A file's first step starts its world. A
// step fails if it breaks a promise.
func Verb(ctx context.Context) func(*testscript.TestScript, bool, []string) {
	var players sync.Map
	return func(ts *testscript.TestScript, neg bool, args []string) {
		if neg || len(args) == 0 {
			ts.Fatalf("usage: step [begin] [as=USER] [lose-answer] COMMAND...")
		}
		if _, ok := players.Load(ts); !ok {
			p, err := New(ctx, Simulated)
			ts.Check(err)
			ts.Defer(func() { _ = p.Close() })
			p.Logf = ts.Logf
			players.Store(ts, p)
		}
		loaded, _ := players.Load(ts)
		p := loaded.(*Player)
		for _, name := range args {
			if strings.HasSuffix(name, ".yml") {
				ts.Check(p.WriteFile(name, []byte(ts.ReadFile(name))))
			}
		}
		found, err := p.Play(ctx, plan.ParseStep(strings.Join(args, " ")))
		if ts.Check(err); len(found) > 0 {
			ts.Fatalf("broken promises: %v", found)
		}
	}
}
