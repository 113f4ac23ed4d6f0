package runner

import (
	"context"
	"io"
	"testing"
	"time"

	"github.com/shoalnet/shoal/internal/runtime"
	"github.com/shoalnet/shoal/spec"
)

// hangingChecks is a runtime whose commands write their output, and then hang until their time is up.
type hangingChecks struct {
	runtime.Runtime
	output string
}

func (h hangingChecks) Exec(ctx context.Context, _ string, s runtime.ExecSpec) (runtime.Process, error) {
	_, err := io.WriteString(s.Stdout, h.output)
	<-ctx.Done()
	return checked{failed: true}, err
}

// The output of a check that timed out shows where the check hung.
func TestCheckThatTimesOutKeepsItsOutput(t *testing.T) {
	const late = "the check took longer than 1ms"
	for output, want := range map[string]string{"": late, "connecting to db\n": late + ": connecting to db\n"} {
		r := &runner{Tasks: &Tasks{rt: hangingChecks{output: output}}}
		err := r.check(t.Context(), spec.HealthCheck{Command: "x", Timeout: time.Millisecond})
		if err == nil || err.Error() != late { // viewers see this text, so it has no output
			t.Errorf("error: %v, want %s", err, late)
		}
		if got := r.program.Checks; len(got) != 1 || got[0].Output != want || got[0].ExitCode != -1 {
			t.Errorf("checks: %+v, want the output %q", got, want)
		}
	}
}
