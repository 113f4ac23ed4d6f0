package converge

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"time"

	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/cmd/shoal/internal/cli"
	"github.com/shoalnet/shoal/internal/api/client"
	"github.com/shoalnet/shoal/internal/diagnosis/prose"
	"github.com/shoalnet/shoal/spec"
)

const (
	lastLines         = 3
	lastOutputTimeout = 3 * time.Second
)

// NoteLastOutput prints the last lines of the program that has failed last, for each service as a command has left it.
func NoteLastOutput(ctx context.Context, c *cli.Env, services ...*shoalv1.Service) {
	ctx, cancel := context.WithTimeout(ctx, lastOutputTimeout)
	defer cancel()
	for _, s := range services {
		tasks, _ := c.Tasks(ctx, &shoalv1.ListTasksRequest{Service: s.GetId(), All: true}) // the error names the service anyway
		tasks = slices.DeleteFunc(tasks, func(t *shoalv1.Task) bool {
			st := t.GetStatus()
			return st.GetState() != spec.TaskFailed.String() || st.GetExitCode() == 0 || t.GetVersion() < s.GetVersion()
		})
		if len(tasks) == 0 {
			continue
		}
		last := slices.MaxFunc(tasks, func(a, b *shoalv1.Task) int { return cmp.Compare(a.GetCreatedMs(), b.GetCreatedMs()) })
		_ = c.API().TaskLogs(ctx, last, client.LogOptions{Tail: lastLines}, client.LogSink{
			Line: func(t *shoalv1.Task, m *shoalv1.LogsResponse) {
				fmt.Fprintf(c.Err, "note: %s has said: %s\n", t.GetName(), prose.Short(string(m.GetLine())))
			},
			Note: func(*shoalv1.Task, string) {},
		})
	}
}
