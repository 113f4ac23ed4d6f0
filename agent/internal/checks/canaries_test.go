package checks

import (
	"fmt"
	"strings"
	"testing"
	"time"

	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/spec"
)

func TestCanaryFinding(t *testing.T) {
	for want, change := range map[string]func(*shoalv1.Canary){
		"canary 1/1 running, with 10%": func(*shoalv1.Canary) {},
		"svc ps web":                   func(c *shoalv1.Canary) { c.Running = 0 },
		"more than a day":              func(c *shoalv1.Canary) { c.StartedAtMs = 1 },
	} {
		c := &shoalv1.Canary{State: spec.CanaryRunning, Percent: 10, Target: 10, Desired: 1, Running: 1,
			StartedAtMs: time.Now().UnixMilli()}
		change(c)
		s := &shoalv1.Service{Spec: &shoalv1.ServiceSpec{Name: "web"}, Canary: c}
		if got := fmt.Sprintf("%+v", canaryFinding(s)); !strings.Contains(got, want) {
			t.Errorf("%s, want %q", got, want)
		}
	}
}
