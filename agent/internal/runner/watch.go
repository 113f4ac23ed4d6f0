package runner

import (
	"context"
	"strings"

	"github.com/shoalnet/shoal/internal/runtime"
	"github.com/shoalnet/shoal/spec"
)

// watch waits for the program's end, and stops it when it is unwanted. look runs meanwhile, until
// its context ends.
func (r *runner) watch(ctx context.Context, look func(context.Context)) error {
	lctx, cancel := context.WithCancel(ctx)
	looked := make(chan struct{})
	go func() {
		defer close(looked)
		look(lctx)
	}()
	defer func() {
		cancel()
		<-looked
	}()
	for {
		st, err := r.programState(ctx)
		if ctx.Err() != nil {
			return nil
		}
		if err != nil {
			return err
		}
		r.reexamine(ctx)
		if st.State == runtime.Exited {
			r.withdraw()
			again := r.again(st)
			if r.programEnded(st, again); again {
				return errAgain
			}
			r.ended(st)
			return nil
		}
		if r.unwanted() != "" {
			return r.stop(ctx, spec.TaskShutdown, noCause)
		}
		r.mu.Lock()
		dead := r.fit.dead
		if dead != noCause && r.fit.health(r.task) == spec.HealthUnhealthy {
			r.cfg.Journal.Container(r.task, "health_status: "+spec.HealthUnhealthy)
		}
		r.mu.Unlock()
		if dead != noCause {
			return r.stop(ctx, spec.TaskFailed, dead)
		}
		if !r.detach(ctx) || !r.rewire(ctx) {
			continue
		}
		moved, gone := r.lostShared(ctx, st)
		if moved {
			return r.follow(ctx)
		}
		if gone != "" {
			st.Note = strings.TrimPrefix(st.Note+"; "+gone, "; ")
		}
		r.tell(ctx, st)
		select {
		case <-ctx.Done():
			return nil
		case <-r.wake:
		case <-r.hostsDue():
		}
	}
}
