package chaos

import (
	"context"
	"fmt"
	"strings"
	"time"

	"github.com/shoalnet/shoal/internal/base/sleep"
)

// This file gives the commands that the observer checks, and checks that each ends.

// giveUpTime is how long a command waits for a service that makes no progress.
const giveUpTime = 2 * time.Minute

type orderKind int

const (
	deploying orderKind = iota
	scaling
	rollingBack
	draining
	removing
)

// order is a command for an app, with its result once it has ended.
type order struct {
	kind     orderKind
	args     []string
	version  *version // of a deploy
	replicas int      // of a deploy or a scale
	node     string   // of a drain
	detached bool     // it doesn't wait for the replicas

	ok, warned bool
	late       bool // it has begun when the managers must have noticed the fault
	hung       bool
	failure
}

func (o *order) String() string {
	line := o.args
	if o.kind == deploying {
		line = []string{o.args[0], o.args[1], "to", o.version.name}
	}
	result := "exited with 0"
	if !o.ok {
		result = fmt.Sprintf("failed with the change %q", o.Change)
	}
	return fmt.Sprintf("'%s' %s", strings.Join(line, " "), result)
}

// give runs a command. It must end, also during a fault. Only the policy's timers and the lack of a majority extend its time.
func (r *deploys) give(ctx context.Context, o *order, timers time.Duration) {
	node := r.manager()
	o.late = r.avoidsFault()
	limited, cancel := context.WithCancel(ctx)
	var out, errs strings.Builder
	ended := make(chan struct{})
	go func() {
		defer close(ended)
		defer cancel()
		code, err := r.w.lab.Exec(limited, node, append([]string{"env", "SHOAL_ERRORS=json", r.w.lab.Binary}, o.args...), nil, &out, &errs)
		o.ok = err == nil && code == 0
	}()
	began := time.Now()
	for calm := began; sleep.For(limited, time.Second); {
		if r.lacksMajority() {
			calm = time.Now()
		} else if time.Since(calm) > giveUpTime+timers+scaled(10*time.Second) {
			o.hung = true
			cancel()
		}
	}
	<-ended
	took := time.Since(began).Round(10 * time.Millisecond)
	line := node + ": shoal " + strings.NewReplacer(r.w.o.Bin+"/", "", r.dir+"/", "", "--update-", "--").Replace(strings.Join(o.args, " "))
	_, warning, warned := strings.Cut(errs.String(), "warning: ")
	o.warned = warned
	if !o.ok {
		o.failure = failureOf(errs.String())
	}
	r.count(o)
	switch {
	case o.hung:
		said := strings.Split(strings.TrimSpace(errs.String()), "\n")
		r.problem("%s hasn't ended after %s. Its last lines:\n    %s", line, took, strings.Join(said[max(0, len(said)-4):], "\n    "))
	case !o.ok:
		r.w.say("  %s (%s): failed (%s): %s", line, took, o.Change, o.Error)
	case o.warned:
		r.w.say("  %s (%s): warning: %s", line, took, strings.SplitN(warning, "\n", 2)[0])
	default:
		r.w.say("  %s (%s)", line, took)
	}
}

func (r *deploys) count(o *order) {
	r.w.count.Lock()
	defer r.w.count.Unlock()
	r.w.Commands++
	if o.Change == "none" {
		r.w.Refused++
	} else if !o.ok {
		r.w.Doubtful++
	}
}
