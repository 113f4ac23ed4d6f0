package api

import (
	"cmp"
	"context"
	"errors"
	"math"
	"net/http"
	"strconv"
	"strings"
	"syscall"
	"time"

	"github.com/moby/moby/api/types/container"

	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/internal/api/client"
	"github.com/shoalnet/shoal/internal/api/rpc"
	"github.com/shoalnet/shoal/internal/base/shellcmd"
	"github.com/shoalnet/shoal/internal/diagnosis/cause"
	"github.com/shoalnet/shoal/internal/diagnosis/cause/causeof"
	"github.com/shoalnet/shoal/internal/diagnosis/execfault"
	"github.com/shoalnet/shoal/internal/feature/docker/internal/containers"
	"github.com/shoalnet/shoal/spec"
)

// stopping reads how a container is to be stopped: signal, and seconds in t.
func stopping(r *http.Request) (*shoalv1.Stopping, error) {
	out := &shoalv1.Stopping{Signal: r.FormValue("signal")}
	if v := r.FormValue("t"); v != "" {
		n, err := strconv.Atoi(v)
		if err != nil || n > math.MaxInt32 {
			return nil, status(http.StatusBadRequest, "stop timeout %q: want seconds", v)
		}
		ns := (time.Duration(n) * time.Second).Nanoseconds()
		out.GraceNs = &ns
	}
	if out.Signal == "" && out.GraceNs == nil {
		return nil, nil
	}
	return out, nil
}

// atOnce stops a container as docker kill does.
func atOnce() *shoalv1.Stopping { return &shoalv1.Stopping{Signal: "KILL", GraceNs: new(int64(0))} }

// toStop is the container that is to be stopped, and how.
func (s *Server) toStop(r *http.Request) (c containers.Container, how *shoalv1.Stopping, err error) {
	if how, err = stopping(r); err == nil {
		c, err = s.container(r.Context(), r.PathValue("ref"))
	}
	return c, how, err
}

// change has the managers stop or start a container: one of the two requests is set. Workers of all versions may ask
// that of their own containers.
func (s *Server) change(ctx context.Context, stop *shoalv1.StopTaskRequest, start *shoalv1.StartTaskRequest) error {
	m, err := s.info(ctx)
	switch e := s.engineOf(m); {
	case err != nil:
	case stop != nil:
		err = e.StopTask(ctx, stop)
	default:
		_, err = e.StartTask(ctx, start)
	}
	return err
}

// update has the managers change a container's settings.
func (s *Server) update(ctx context.Context, req *shoalv1.UpdateTaskRequest) error {
	e, err := s.engine(ctx)
	if err != nil {
		return err
	}
	return e.UpdateTask(ctx, req)
}

// stop returns when a container has ended, and others can have its ports.
func (s *Server) stop(ctx context.Context, c containers.Container, how *shoalv1.Stopping) error {
	if err := s.change(ctx, &shoalv1.StopTaskRequest{Ref: c.GetId(), Stopping: how}, nil); err != nil {
		if isStatus(err, http.StatusNotFound) { // it has ended by itself, and was removed
			return nil
		}
		return err
	}
	return s.ended(ctx, c, func(now containers.Container) bool { return client.Ended(now.Task) })
}

// ended waits until over is true of a container, or somebody has started it again.
func (s *Server) ended(ctx context.Context, c containers.Container, over func(containers.Container) bool) error {
	now, err := s.await(ctx, c, func(now containers.Container) bool { return over(now) || now.GetRun() > c.GetRun() })
	if err == nil {
		s.settle(ctx, now)
	}
	return ignoreGone(err)
}

func (s *Server) containerStop(w http.ResponseWriter, r *http.Request) error {
	c, how, err := s.toStop(r)
	if err != nil {
		return err
	}
	if c.Rests() {
		w.WriteHeader(http.StatusNotModified)
		return nil
	}
	err = s.stop(r.Context(), c, how)
	if isStatus(err, http.StatusServiceUnavailable) && c.GetService() == "" {
		err = status(http.StatusServiceUnavailable, "%s. To end the container without the managers, run 'docker kill --signal %s %s' "+
			"on its node", message(err), shellcmd.Quote(cmp.Or(c.GetSpec().GetStopSignal(), "TERM")), c.GetName())
	}
	return noContent(w, err)
}

// containerKill sends a signal. SIGKILL and the stop signal also end the container's restarts. SIGKILL is waited for.
func (s *Server) containerKill(w http.ResponseWriter, r *http.Request) error {
	ctx, name := r.Context(), cmp.Or(r.FormValue("signal"), "KILL")
	signal, err := spec.ParseSignal(name)
	if err != nil {
		return status(http.StatusBadRequest, "%v", err)
	}
	c, err := s.container(ctx, r.PathValue("ref"))
	switch {
	case err != nil:
		return err
	case !c.Active():
		return status(http.StatusConflict, "cannot kill container: %s: container %s is not running", r.PathValue("ref"),
			c.GetId())
	case signal == syscall.SIGKILL && c.GetSpec().GetRestart() != "":
		return noContent(w, s.stop(ctx, c, atOnce()))
	}
	stops, _ := spec.ParseSignal(cmp.Or(c.GetSpec().GetStopSignal(), "TERM"))
	req := &shoalv1.KillRequest{Task: c.GetId(), Signal: name, Last: signal == stops}
	_, err = s.c.Node.Kill(rpc.OnNode(ctx, c.GetNode()), req)
	if err == nil && signal == syscall.SIGKILL {
		err = s.ended(ctx, c, func(now containers.Container) bool {
			return now.Life.GetFinishedNs() != c.Life.GetFinishedNs()
		})
	}
	return noContent(w, err)
}

func (s *Server) containerStart(w http.ResponseWriter, r *http.Request) error {
	c, err := s.container(r.Context(), r.PathValue("ref"))
	switch {
	case err != nil:
		return err
	case c.Status() == container.StatePaused:
		return status(http.StatusConflict, "cannot start a paused container, try unpause instead")
	case c.Active():
		w.WriteHeader(http.StatusNotModified)
		return nil
	}
	// The managers may not have heard of its end yet.
	req := &shoalv1.StartTaskRequest{Ref: c.GetId(), Run: c.Life.GetRun() + 1, Restart: !c.Life.GetSettled()}
	if !client.Ended(c.Task) && c.Life.GetFinishedNs() == 0 { // somebody else is starting it
		req.Run = c.GetRun()
	}
	if x, err := s.execs.get(c.GetId()); err == nil && x.start.GetRun() == req.GetRun() {
		req.Attach = true // 'docker start -a' has attached before: no output gets lost
	}
	return noContent(w, s.start(r.Context(), c, req))
}

// containerRestart stops and starts a container. That of a service is stopped, and the service starts another.
func (s *Server) containerRestart(w http.ResponseWriter, r *http.Request) error {
	ctx := serving(r) // its event comes even if the client doesn't wait
	c, how, err := s.toStop(r)
	if err != nil {
		return err
	}
	if c.GetService() != "" && c.Runs() {
		return noContent(w, s.stop(ctx, c, how))
	}
	err = s.start(ctx, c, &shoalv1.StartTaskRequest{Ref: c.GetId(), Run: c.GetRun() + 1, Restart: true, Stopping: how})
	if err == nil {
		s.record(ctx, c, "restart")
	}
	return noContent(w, err)
}

// start returns when a run of a container has begun: what comes next in a script counts on that.
func (s *Server) start(ctx context.Context, c containers.Container, req *shoalv1.StartTaskRequest) error {
	switch {
	case c.GetService() != "":
		return status(http.StatusBadRequest, "container %s belongs to a service, which starts its tasks itself: "+
			"use 'docker service update --force'; for a backup, scale the service to 0 and back", c.GetName())
	case c.Status() == container.StateRemoving:
		return status(http.StatusConflict, "container is marked for removal and cannot be started")
	}
	err := s.change(ctx, nil, req)
	if causeof.Error(err).Code == cause.PortPublished { // tools look for Docker's words
		err = status(http.StatusInternalServerError, "port is already allocated: %s", message(err))
	}
	if err == nil {
		err = s.begun(ctx, c, req.GetRun())
	}
	if err != nil && c.GetSpec().GetAutoRemove() && ctx.Err() == nil && !c.Active() {
		_ = s.remove(ctx, c, true) // it may have gone by itself
	}
	return err
}

// begun waits for the start of a run. before is the container before that was asked for.
func (s *Server) begun(ctx context.Context, before containers.Container, run int32) error {
	started := func(c containers.Container) bool { return c.Life.GetStartedNs() != before.Life.GetStartedNs() }
	c, err := s.await(ctx, before, func(c containers.Container) bool {
		return c.Life.GetRun() >= run && (client.Ended(c.Task) || started(c) && (c.Life.GetSettled() || !c.Runs()))
	})
	if err != nil || started(c) && c.GetStatus().GetState() != spec.TaskRejected.String() {
		return ignoreGone(err) // it has run, and is gone already
	}
	if !c.GetSpec().GetAutoRemove() { // else its node waits for the removal
		s.settle(ctx, c)
	}
	why := cmp.Or(c.GetStatus().GetMessage(), c.GetStatus().GetState())
	return status(http.StatusBadRequest, "container %s can't be started: %s%s", c.GetName(), why,
		exitWords(int(c.GetStatus().GetExitCode())))
}

// exitWords are those by which clients know why a program could not be started, and exit
// with the status that shells have for it.
func exitWords(code int) string {
	switch code {
	case execfault.NotFound:
		return ": executable file not found in $PATH"
	case execfault.CannotExecute:
		return ": permission denied"
	}
	return ""
}

func (s *Server) containerRename(w http.ResponseWriter, r *http.Request) error {
	ctx, name := r.Context(), strings.TrimPrefix(r.FormValue("name"), "/")
	c, err := s.container(ctx, r.PathValue("ref"))
	if err != nil {
		return err
	}
	e, err := s.engine(ctx)
	if err != nil {
		return err
	}
	if err := e.RenameTask(ctx, c.GetId(), name); err != nil {
		return s.nameTaken(ctx, err, name)
	}
	return noContent(w, s.shows(ctx, c, func(now containers.Container) bool {
		return now.GetName() != c.GetName()
	}))
}

func (s *Server) containerRemove(w http.ResponseWriter, r *http.Request) error {
	if flag(r, "link") {
		return noContent(w, s.unlink(r.Context(), r.PathValue("ref")))
	}
	c, err := s.container(r.Context(), r.PathValue("ref"))
	switch {
	case err != nil:
		return err
	case c.Active() && !flag(r, "force"):
		return status(http.StatusConflict, "cannot remove container %q: container is %s: stop the container before "+
			"removing or force remove", c.GetName(), c.Status())
	}
	return noContent(w, absent(s.remove(r.Context(), c, flag(r, "v")), "No such container: %s", r.PathValue("ref")))
}

// goneTime is how long a node that does not answer is waited for to remove a container.
const goneTime = 20 * time.Second

// remove returns when a container has left its node: then others may have its name, ports and volumes. Its
// anonymous volumes stay, unless volumes is set or the container was to remove itself.
func (s *Server) remove(ctx context.Context, c containers.Container, volumes bool) error {
	if names := c.AnonymousVolumes(); len(names) > 0 && !volumes && c.GetService() == "" && !c.GetSpec().GetAutoRemove() {
		asking, cancel := context.WithTimeout(ctx, askTime)
		defer cancel()
		_, err := s.c.Node.VolumeKeep(rpc.OnNode(asking, c.GetNode()), &shoalv1.VolumeKeepRequest{Names: names})
		if err != nil && c.VolumeDir != "" { // else its node is down
			return err
		}
	}
	err := s.change(ctx, &shoalv1.StopTaskRequest{Ref: c.GetId(), Remove: true, Stopping: atOnce()}, nil)
	if err != nil && !isStatus(err, http.StatusNotFound) { // else it is being removed already
		return err
	}
	return s.gone(ctx, c)
}

// gone waits until a container that is being removed has left its node. One whose node is down goes when that is back.
func (s *Server) gone(ctx context.Context, c containers.Container) error {
	bounded, cancel := context.WithTimeout(ctx, goneTime)
	defer cancel()
	_, err := s.await(bounded, c, func(now containers.Container) bool { return client.Ended(now.Task) })
	if err == nil {
		// The node would keep it for a client that was attached.
		_, _ = s.c.Node.Wait(rpc.OnNode(bounded, c.GetNode()), &shoalv1.WaitRequest{Task: c.GetId()})
		_, err = s.await(bounded, c, func(containers.Container) bool { return false })
	}
	if errors.Is(err, context.DeadlineExceeded) {
		return ctx.Err()
	}
	return ignoreGone(err)
}

// unlink removes a link, which is named CONTAINER/ALIAS.
func (s *Server) unlink(ctx context.Context, link string) error {
	name, alias, ok := strings.Cut(strings.TrimPrefix(link, "/"), "/")
	if !ok {
		return status(http.StatusBadRequest, "%s is no link: name it as CONTAINER/ALIAS", link)
	}
	c, err := s.container(ctx, name)
	if err != nil {
		return err
	}
	if err := s.update(ctx, &shoalv1.UpdateTaskRequest{Ref: c.GetId(), Unlink: alias}); err != nil {
		return err
	}
	return s.shows(ctx, c, func(now containers.Container) bool {
		return len(now.GetSpec().GetLinks()) < len(c.GetSpec().GetLinks())
	})
}

// noContent answers a call that has no result, unless it has failed.
func noContent(w http.ResponseWriter, err error) error {
	if err == nil {
		w.WriteHeader(http.StatusNoContent)
	}
	return err
}
