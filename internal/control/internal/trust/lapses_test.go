package trust

import (
	"testing"

	"github.com/shoalnet/shoal/internal/state"
	"github.com/shoalnet/shoal/spec"
)

func TestLapses(t *testing.T) {
	const day = 24 * 60 * 60 * 1000
	// A look is at a day, with the days on which the certificates of the manager and the worker end.
	type look struct {
		day, manager, worker int64
		want                 string
	}
	for name, looks := range map[string][]look{
		"the cluster was off":      {{80, 100, 95, ""}, {400, 100, 95, "renews"}, {406, 490, 95, "renews"}, {406, 490, 496, ""}},
		"the worker stays off":     {{400, 100, 95, "renews"}, {408, 490, 95, "barred"}},
		"the worker was forgotten": {{96, 170, 95, "renews"}, {104, 170, 95, "barred"}},
		"before this version":      {{400, 450, 95, "barred"}},
		"a clock goes back":        {{400, 450, 95, "barred"}, {90, 450, 95, "barred"}, {400, 450, 95, "barred"}},
		"a clock was ahead":        {{900, 100, 95, "renews"}, {50, 100, 95, ""}, {96, 170, 95, "renews"}, {104, 170, 95, "barred"}},
		"ahead during the grace":   {{900, 100, 95, "renews"}, {96, 100, 95, "renews"}, {104, 170, 95, "barred"}},
	} {
		var lapses []state.Lapse
		for _, l := range looks {
			lapses = nextLapses([]spec.Node{
				{ID: "m", Role: spec.RoleManager, CertEnd: l.manager * day}, {ID: "w", Role: spec.RoleWorker, CertEnd: l.worker * day},
			}, lapses, l.day*day)
			got := ""
			for _, x := range lapses {
				got += map[bool]string{true: "barred", false: "renews"}[x.Barred]
			}
			if got != l.want {
				t.Errorf("%s, day %d: %q, want %q", name, l.day, got, l.want)
			}
		}
	}
}
