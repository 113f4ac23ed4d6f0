package sim

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"maps"
	"sync"
	"time"

	"github.com/shoalnet/shoal/internal/runtime"
	"github.com/shoalnet/shoal/internal/testkit/app"
)

// session is a runtime.Process that does its work while its caller waits. It has no terminal, and ignores signals.
type session func() (int, error)

func (s session) Wait() (int, error)        { return s() }
func (session) Resize(uint16, uint16) error { return nil }
func (session) Signal(int) error            { return nil }

func (p *programs) Exec(ctx context.Context, id string, s runtime.ExecSpec) (runtime.Process, error) {
	t, err := p.running(id)
	if err != nil {
		return nil, err
	}
	process := app.Process{
		Env: maps.Clone(t.process.Env), Path: t.process.Path, Terminated: t.ended,
		Stdin: s.Stdin, Stdout: cmp.Or(s.Stdout, io.Discard), Stderr: cmp.Or(s.Stderr, io.Discard),
	}
	maps.Copy(process.Env, app.Environment(s.Env))
	return session(sync.OnceValues(func() (int, error) { return process.Run(ctx, s.Command), nil })), nil
}

func (p *programs) Attach(ctx context.Context, id string, s runtime.AttachSpec) (runtime.Process, error) {
	t, err := p.get(id)
	if err != nil {
		return nil, err
	}
	since := time.Now()
	if t.Spec.Attach { // a real program would have waited for its client
		_, since = t.output.read()
	}
	lines := p.Logs(ctx, id, runtime.LogOptions{Follow: true, Since: since})
	return session(sync.OnceValues(func() (int, error) {
		for l, err := range lines {
			to := s.Stdout
			if l.Stderr {
				to = s.Stderr
			}
			if err == nil && to != nil {
				_, err = fmt.Fprintf(to, "%s\n", l.Line)
			}
			if err != nil {
				return 0, err
			}
		}
		status, err := p.Status(ctx, id)
		return status.ExitCode, cmp.Or(ctx.Err(), err)
	})), nil
}
