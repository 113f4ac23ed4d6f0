package api

import (
	"cmp"
	"context"
	"errors"
	"net/http"
	"strconv"
	"sync"
	"time"

	"github.com/moby/moby/api/types/container"

	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/internal/api/rpc"
	"github.com/shoalnet/shoal/internal/base/printable"
	"github.com/shoalnet/shoal/internal/feature/docker/internal/containers"
)

// waitLook is how often a wait also looks at its container: the node's events end when its agent does.
const waitLook = 500 * time.Millisecond

// containerWait sends its headers as soon as it can't miss an exit: clients start the container only then.
func (s *Server) containerWait(w http.ResponseWriter, r *http.Request) error {
	until := cmp.Or(container.WaitCondition(r.FormValue("condition")), container.WaitConditionNotRunning)
	if until != container.WaitConditionNotRunning && until != container.WaitConditionNextExit &&
		until != container.WaitConditionRemoved {
		return status(http.StatusBadRequest, "invalid condition: %q: use not-running, next-exit or removed", until)
	}
	ctx, cancel := context.WithCancel(r.Context())
	var wg sync.WaitGroup
	defer wg.Wait()
	defer cancel()
	c, err := s.container(ctx, r.PathValue("ref"))
	if err != nil {
		return err
	}
	ends := s.ends(ctx, &wg, c)
	w.Header().Set("Content-Type", "application/json")
	w.WriteHeader(http.StatusOK)
	if err := http.NewResponseController(w).Flush(); err != nil {
		return err
	}
	var out container.WaitResponse
	if out.StatusCode, err = s.wait(ctx, c, until, ends); err != nil {
		out.Error = &container.WaitExitError{Message: printable.Indented(message(err))}
	}
	_, err = w.Write(compact(out))
	return err
}

// ends returns the events die and destroy of a container, from now on and for as long as its node answers.
func (s *Server) ends(ctx context.Context, wg *sync.WaitGroup, c containers.Container) <-chan *shoalv1.Event {
	out, open := make(chan *shoalv1.Event), make(chan struct{})
	wg.Go(func() {
		stream, err := s.c.Node.LocalEvents(rpc.OnNode(ctx, c.GetNode()), &shoalv1.EventsRequest{})
		if err != nil {
			close(open)
			return
		}
		defer func() { _ = stream.Close() }()
		stream.ResponseHeader() // waits for the node
		for close(open); stream.Receive(); {
			if e := stream.Msg(); e.GetId() == c.GetId() && (e.GetAction() == "die" || e.GetAction() == "destroy") {
				select {
				case out <- e:
				case <-ctx.Done():
				}
			}
		}
	})
	select {
	case <-open:
	case <-time.After(askTime):
	}
	return out
}

// wait returns a container's exit status once a condition holds. first is the container when the wait began.
func (s *Server) wait(
	ctx context.Context, first containers.Container, until container.WaitCondition, ends <-chan *shoalv1.Event,
) (int64, error) {
	code := int64(first.Life.GetExitCode())
	exited := until == container.WaitConditionNotRunning && first.Rests()
	for look := time.After(0); !exited || until == container.WaitConditionRemoved; {
		select {
		case <-ctx.Done():
			return code, ctx.Err()
		case e := <-ends:
			if e.GetAction() == "destroy" {
				return code, s.gone(ctx, first)
			}
			code, _ = strconv.ParseInt(e.GetAttributes()["exitCode"], 10, 64)
			exited = true
		case <-look:
			now, err := s.again(ctx, first)
			if errors.Is(err, errGone) {
				return s.lastCode(ctx, first, code, exited, ends), nil
			} else if err != nil {
				return code, err
			}
			if now.Life.GetFinishedNs() != first.Life.GetFinishedNs() && !now.Runs() ||
				until == container.WaitConditionNotRunning && now.Rests() {
				code, exited = int64(now.Life.GetExitCode()), true
			}
			look = time.After(waitLook)
		}
	}
	s.settle(ctx, first)
	return code, nil
}

// lastCode returns the exit status of a container that is gone. The event of its end may still be on its way.
func (s *Server) lastCode(ctx context.Context, c containers.Container, code int64, known bool, ends <-chan *shoalv1.Event) int64 {
	if known {
		return code
	}
	select {
	case e := <-ends:
		if e.GetAction() == "die" {
			code, _ = strconv.ParseInt(e.GetAttributes()["exitCode"], 10, 64)
		}
		return code
	case <-time.After(waitLook):
		return cmp.Or(s.execs.exitOf(ctx, c.GetId()), code)
	}
}
