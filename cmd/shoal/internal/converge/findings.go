package converge

import (
	"context"
	"fmt"
	"slices"
	"time"

	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/cmd/shoal/internal/cli"
	"github.com/shoalnet/shoal/internal/diagnosis/findings"
)

// findingWait is how long a command waits for programs that may still be opening their ports.
const findingWait = 2500 * time.Millisecond

// WarnOfFindings warns of services whose programs don't listen where they are called. It says nothing of a program
// that hasn't opened any port yet.
func WarnOfFindings(ctx context.Context, c *cli.Env, services ...*shoalv1.Service) {
	if len(services) == 0 {
		return
	}
	req := &shoalv1.WatchRequest{}
	for _, s := range services {
		req.Services = append(req.Services, s.Id)
	}
	ctx, cancel := context.WithTimeout(ctx, findingWait)
	defer cancel()
	w := c.API().Watch(req)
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
			fmt.Fprintf(c.Err, "warning: %s: %s\n", s.GetSpec().GetName(), findings.Line(tasks[i].Finding))
		}
	}
}
