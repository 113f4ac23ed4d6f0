package runner

import (
	"context"
	"errors"
	"fmt"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/shoalnet/shoal/internal/base/sleep"
	"github.com/shoalnet/shoal/internal/diagnosis/cause"
	"github.com/shoalnet/shoal/internal/runtime"
	"github.com/shoalnet/shoal/spec"
)

// watchHealth runs the health check. A replica that stays unhealthy is given up,
// as in Swarm, if another is started for it. Any other task runs on.
func (r *runner) watchHealth(ctx context.Context, replica bool, h spec.HealthCheck) {
	r.mu.Lock()
	well := r.fit.ill == noCause
	r.mu.Unlock()
	begun := time.Now()
	if st, err := r.programState(ctx); err == nil {
		begun = begun.Add(-st.Age())
	}
	for fails := 0; ; {
		err := r.checkUnpaused(ctx, h)
		if ctx.Err() != nil {
			return
		}
		if err != nil && (errors.Is(err, errPaused) || r.isPaused()) { // a check would be frozen, too
			if !sleep.For(ctx, doubtInterval) {
				return
			}
			begun = begun.Add(doubtInterval)
			continue
		}
		wait := h.Interval
		switch {
		case err == nil:
			well, fails = true, 0
			r.judge(func(f *fitness) { f.ill = noCause })
		case well:
			if fails++; fails >= h.Retries {
				r.unhealthy(replica, err)
			}
		case time.Since(begun) >= firstSuccessWithin(h):
			r.unhealthy(replica, err)
		default:
			r.judge(func(f *fitness) { f.ill = checkCause(cause.NotHealthyYet, err) })
			wait = startWait(h, time.Since(begun))
		}
		if !sleep.For(ctx, wait) {
			return
		}
	}
}

// startWait returns the time until the next check of a program of this age that has never been healthy. A start
// interval that is longer than the interval ends with the start period.
func startWait(h spec.HealthCheck, age time.Duration) time.Duration {
	return min(h.StartInterval, max(h.StartPeriod-age, h.Interval))
}

// firstSuccessWithin returns how long a program may take to become healthy. The time is rounded up to whole start
// intervals if these are the longer ones, because users who set them expect no verdict in between.
func firstSuccessWithin(h spec.HealthCheck) time.Duration {
	limit := h.Patience()
	if h.StartInterval <= h.Interval || limit%h.StartInterval == 0 {
		return limit
	}
	return max(limit, limit.Truncate(h.StartInterval)+h.StartInterval) // the sum can overflow
}

var errPaused = errors.New("it is paused")

// checkUnpaused is check, unless the task is paused. Who pauses it ends a check first: its
// command would be frozen, and nobody could end it.
func (r *runner) checkUnpaused(ctx context.Context, h spec.HealthCheck) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	r.pausing.Lock()
	defer r.pausing.Unlock()
	r.mu.Lock()
	paused := r.fit.paused || r.holding
	r.endCheck = cancel
	r.mu.Unlock()
	if paused {
		return errPaused
	}
	err := r.check(ctx, h)
	if err != nil && ctx.Err() != nil { // the pause may be over already
		return errPaused
	}
	return err
}

func (r *runner) unhealthy(replica bool, err error) {
	replaced := replica && r.getsSuccessor()
	r.judge(func(f *fitness) {
		f.ill = checkCause(cause.Unhealthy, err)
		if replaced {
			f.dead = f.ill
		}
	})
}

// checkCause returns a cause with the outcome of a health check that failed with err.
func checkCause(code string, err error) spec.Cause {
	if c := cause.In(err); c.Code == cause.Exited {
		return spec.Cause{Code: code, Args: c.Args}
	}
	return cause.New(code, cause.Detail, err.Error())
}

// check runs the health check once; nil is healthy.
func (r *runner) check(ctx context.Context, h spec.HealthCheck) (err error) {
	cctx, cancel := context.WithTimeout(ctx, h.Timeout)
	defer cancel()
	var out firstBytes
	result := Check{Start: time.Now(), ExitCode: -1}
	defer func() {
		result.End, result.Output = time.Now(), out.whole()
		switch {
		case result.ExitCode < 0 && result.Output == "":
			result.Output = err.Error()
		case result.ExitCode < 0: // the output shows where the check hung
			result.Output = err.Error() + ": " + result.Output
		}
		if ctx.Err() == nil {
			r.noteCheck(result)
		}
	}()
	p, err := r.rt.Exec(cctx, r.id, runtime.ExecSpec{Command: healthCommand(h), Stdout: &out, Stderr: &out})
	if err != nil {
		return fmt.Errorf("the check can't be run: %w", err)
	}
	code, err := p.Wait()
	switch {
	case errors.Is(cctx.Err(), context.DeadlineExceeded):
		return fmt.Errorf("the check took longer than %s", h.Timeout)
	case err != nil:
		return fmt.Errorf("the check can't be run: %w", err)
	}
	if result.ExitCode = max(code, 0); code != 0 {
		c := cause.New(cause.Exited, cause.ExitCode, strconv.Itoa(code), cause.Output, strings.TrimRight(out.String(), ": "))
		return cause.Wrap(c, errors.New(cause.Text(c)))
	}
	return nil
}

// healthCommand is what a health check runs.
func healthCommand(h spec.HealthCheck) []string {
	if len(h.Exec) > 0 {
		return h.Exec
	}
	return []string{"/bin/sh", "-c", h.Command}
}

// maxCheckLog is how much of a health check's output is kept, in bytes, as in Docker.
const maxCheckLog = 4096

// firstBytes keeps the beginning of what is written.
// Both streams of a command may write at once.
type firstBytes struct {
	mu sync.Mutex
	b  []byte
}

func (f *firstBytes) Write(b []byte) (int, error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.b = append(f.b, b[:min(len(b), maxCheckLog-len(f.b))]...)
	return len(b), nil
}

func (f *firstBytes) whole() string {
	f.mu.Lock()
	defer f.mu.Unlock()
	return strings.ToValidUTF8(string(f.b), "")
}

// String returns the beginning on one line, for a message.
func (f *firstBytes) String() string {
	text := f.whole()
	return strings.Join(strings.Fields(strings.ToValidUTF8(text[:min(len(text), maxCheckOutput)], "")), " ")
}
