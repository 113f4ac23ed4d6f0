package main

import (
	"context"
	"fmt"
	"slices"
	"time"

	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/internal/findings"
)

// findingWait is how long a command waits for programs that may still be opening their ports.
const findingWait = 2500 * time.Millisecond

// warnOfFindings warns of services whose programs don't listen where they are called. It says nothing of a
// program that hasn't opened any port yet.
func (c *cli) warnOfFindings(ctx context.Context, services ...*shoalv1.Service) {
	if len(services) == 0 {
		return
	}
	req := &shoalv1.WatchRequest{}
	for _, s := range services {
		req.Services = append(req.Services, s.Id)
	}
	ctx, cancel := context.WithTimeout(ctx, findingWait)
	defer cancel()
	w := c.api().Watch(req)
	defer w.Close()
	var tasks []*shoalv1.Task
	for early := true; early; {
		now, err := w.Next(ctx)
		if err != nil {
			break // 'svc ps' has the findings, too
		}
		tasks = slices.DeleteFunc(slices.Clone(now.Tasks), func(t *shoalv1.Task) bool {
			return t.Finding == nil || t.Finding.Early && t.Finding.Kind == findings.NoPort
		})
		early = slices.ContainsFunc(tasks, func(t *shoalv1.Task) bool { return t.Finding.Early })
	}
	for _, s := range services {
		if i := slices.IndexFunc(tasks, func(t *shoalv1.Task) bool { return t.Service == s.Id }); i >= 0 {
			fmt.Fprintf(c.err, "warning: %s: %s\n", s.GetSpec().GetName(), findings.Line(tasks[i].Finding))
		}
	}
}

// findingJSON is why a task's program misses connections.
type findingJSON struct {
	Kind    string `json:"kind"`
	Message string `json:"message"`
	Hint    string `json:"hint,omitempty"`
}

func toFindingJSON(f *findings.Finding) *findingJSON {
	if f == nil {
		return nil
	}
	return &findingJSON{f.Kind, f.Message, f.Hint}
}
