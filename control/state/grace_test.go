package state

import (
	"strings"
	"testing"
	"time"

	"github.com/shoalnet/shoal/internal/base/levels"
	"github.com/shoalnet/shoal/spec"
)

func TestALongerGracePeriodWarnsOfTheOldReplicas(t *testing.T) {
	for name, k := range map[string]struct {
		replicas int
		grace    time.Duration
		want     string
	}{
		"longer":           {2, time.Hour, "the old replicas of web keep their stop grace period of 10s, and only the new ones get 1h0m0s"},
		"shorter":          {2, time.Second, ""},
		"without replicas": {0, time.Hour, ""},
	} {
		t.Run(name, func(t *testing.T) {
			c := disksAt(t, levels.Current, 2)
			c.service(svcSpec("web", k.replicas))
			c.settle()
			before := c.s.Data().Forecast("web")
			v := c.respec("web", func(sp *spec.ServiceSpec) { sp.Task.StopGrace = k.grace })
			if got := strings.Join(before.Warnings(&v), "\n"); got != k.want {
				t.Errorf("got %q, want %q", got, k.want)
			}
		})
	}
}
