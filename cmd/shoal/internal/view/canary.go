package view

import (
	"fmt"
	"strings"
	"time"

	"github.com/shoalnet/shoal/api"
	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/cmd/shoal/internal/output"
	"github.com/shoalnet/shoal/internal/api/client"
	"github.com/shoalnet/shoal/spec"
)

type canaryJSON struct {
	spec.Canary
	// A share of 0 is worth showing.
	Percent   int       `json:"percent"`
	Target    int       `json:"target"`
	StartedAt time.Time `json:"started_at"`
	Running   int       `json:"running"`
	Desired   int       `json:"desired"`
}

// toCanaryJSON returns the JSON form of a canary, without its login for the registry; nil of nil.
func toCanaryJSON(c *spec.Canary, counted *shoalv1.Canary) *canaryJSON {
	if c == nil {
		return nil
	}
	if c.Spec != nil {
		c.Spec.Task.RegistryAuth = ""
	}
	return &canaryJSON{*c, c.Percent, c.Target, Instant(c.StartedAt), int(counted.Running), int(counted.Desired)}
}

// CanaryLines describes a service's present or last canary for 'svc ps'.
func CanaryLines(s *shoalv1.Service) []string {
	if s.GetCanary() == nil {
		return nil
	}
	out := []string{client.CanaryLine(s)}
	if c := client.ActiveCanary(s); c != nil {
		out = append(out, fmt.Sprint("  new version: ", api.ToCanaryCounts(c.New)),
			fmt.Sprint("  old version: ", api.ToCanaryCounts(c.Old)))
	}
	return out
}

func prettyCanary(p pretty, c *spec.Canary, counted *shoalv1.Canary) {
	if c == nil {
		return
	}
	p.head("Canary")
	p.line(1, "State", c.State)
	p.line(1, "Started", output.Ago(c.StartedAt))
	if c.Active() {
		p.line(1, "Share", fmt.Sprintf("%d%% (%d%% asked for)", c.Percent, c.Target))
		p.line(1, "Replicas", fmt.Sprintf("%d (%d running)", counted.Desired, counted.Running))
	}
	if c.Spec != nil {
		p.line(1, "Image", c.Spec.Task.Image)
		p.line(1, "Args", strings.Join(spec.Raws(c.Spec.Task.Command), " "))
		p.line(1, "Env", strings.Join(spec.Raws(c.Spec.Task.Env), " "))
	}
	if c.Auto > 0 {
		p.line(1, "Compared", fmt.Sprintf("%s of %s", min(c.Progress.Watched, c.Auto).Round(time.Second), c.Auto))
	}
	p.line(1, "New Version", c.Progress.New)
	p.line(1, "Old Version", c.Progress.Old)
	p.line(1, "Message", c.Message)
}
