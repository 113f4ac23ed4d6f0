package api

import (
	"cmp"
	"context"
	"math"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"time"

	"connectrpc.com/connect"
	"github.com/moby/moby/api/types/container"

	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/client"
	"github.com/shoalnet/shoal/docker"
	"github.com/shoalnet/shoal/internal/execfault"
	"github.com/shoalnet/shoal/internal/sleep"
	"github.com/shoalnet/shoal/spec"
)

// container finds a task of any node as Docker's users name containers.
func (s *Server) container(ctx context.Context, ref string) (*shoalv1.Task, error) {
	ref = strings.TrimPrefix(ref, "/")
	t, err := s.c.RunningTask(ctx, ref)
	if err != nil {
		return nil, absent(err, "No such container: %s", ref)
	}
	return t, nil
}

// names are what containers are shown with, as far as the managers answer: a worker's
// containers are to be seen without.
func (s *Server) names(ctx context.Context) (client.Names, docker.Networks) {
	services := client.Names{}
	if list, err := s.c.Services(ctx); err == nil {
		for _, v := range list {
			services[v.Id] = v.GetSpec().GetName()
		}
	}
	nets, _ := s.networks(ctx)
	return services, nets
}

// here are the tasks of this node. Those that have ended only the managers know.
func (s *Server) here(ctx context.Context, all bool) ([]*shoalv1.Task, error) {
	m, err := s.info(ctx)
	if err != nil {
		return nil, err
	}
	if m.Cluster == "" {
		return nil, nil
	}
	resp, err := s.c.Node.Tasks(ctx, connect.NewRequest(&shoalv1.TasksRequest{}))
	if err != nil {
		return nil, err
	}
	out := resp.Msg.Tasks
	if all && isManager(m) {
		ended, err := s.c.Tasks(ctx, &shoalv1.ListTasksRequest{Node: m.Node.GetId(), All: true})
		if err != nil {
			return nil, err
		}
		for _, t := range ended {
			if !slices.ContainsFunc(out, func(o *shoalv1.Task) bool { return o.Id == t.Id }) {
				out = append(out, t)
			}
		}
	}
	return out, nil
}

func (s *Server) containerList(w http.ResponseWriter, r *http.Request) error {
	f, err := parseFilters(r, "ancestor", "exited", "health", "id", "label", "name", "network", "status", "volume")
	if err != nil {
		return err
	}
	for _, v := range f["status"] {
		if !slices.Contains([]string{"created", "restarting", "running", "removing", "paused", "exited", "dead"}, v) {
			return status(http.StatusBadRequest, "invalid filter 'status=%s'", v)
		}
	}
	ctx, all := r.Context(), flag(r, "all") || r.FormValue("filters") != "" && strings.Contains(r.FormValue("filters"), `"status"`)
	tasks, err := s.here(ctx, all)
	if err != nil {
		return err
	}
	services, nets := s.names(ctx)
	slices.SortFunc(tasks, func(a, b *shoalv1.Task) int { return cmp.Compare(b.CreatedMs, a.CreatedMs) })
	out, commands := []container.Summary{}, map[string]string{}
	for _, t := range tasks {
		d, err := docker.ContainerSummary(t, services, nets)
		if err != nil {
			s.log.Warn("Docker's API: can't convert a task to a container", "task", t.Name, "error", err)
			continue
		}
		if d.Command == "" && d.Image != "" { // it is the image's
			if _, known := commands[d.Image]; !known {
				c, _ := s.imageConfig(ctx, d.Image) // of an image that is gone it stays empty
				commands[d.Image] = docker.CommandLine(append(c.Entrypoint, c.Cmd...))
			}
			d.Command = commands[d.Image]
		}
		var on, volumes []string
		for _, a := range t.Attachments {
			on = append(on, a.Network, nets[a.Network].GetName())
		}
		for _, m := range d.Mounts {
			volumes = append(volumes, m.Name, m.Destination)
		}
		if !all && d.State != container.StateRunning && d.State != container.StatePaused || !f.prefix("id", t.Id) || !f.part("name", d.Names...) || !f.labels("label", d.Labels) || !f.is("status", string(d.State)) || !f.is("network", on...) || !f.is("volume", volumes...) ||
			!f.is("health", cmp.Or(t.GetStatus().GetHealth(), "none")) || !f.is("exited", strconv.Itoa(int(t.GetStatus().GetExitCode()))) || !f.part("ancestor", d.Image) {
			continue
		}
		out = append(out, d)
	}
	if n, err := strconv.Atoi(r.FormValue("limit")); err == nil && n > 0 && n < len(out) {
		out = out[:n]
	}
	return ok(w, out)
}

func (s *Server) containerInspect(w http.ResponseWriter, r *http.Request) error {
	t, err := s.container(r.Context(), r.PathValue("ref"))
	if err != nil {
		return err
	}
	services, nets := s.names(r.Context())
	d, err := docker.ContainerInspect(t, services, nets)
	if err != nil {
		return err
	}
	if d.Image == "" && d.Config.Image != "" {
		if i, err := s.c.Node.ImageInspect(r.Context(), client.ForNode(&shoalv1.ImageInspectRequest{Image: d.Config.Image}, t.Node)); err == nil {
			d.Image = i.Msg.Image.GetDigest()
		}
	}
	return ok(w, d)
}

func (s *Server) containerTop(w http.ResponseWriter, r *http.Request) error {
	t, err := s.container(r.Context(), r.PathValue("ref"))
	if err != nil {
		return err
	}
	resp, err := s.c.Node.Top(r.Context(), client.ForNode(&shoalv1.TopRequest{Task: t.Id, Args: strings.Fields(r.FormValue("ps_args"))}, t.Node))
	if err != nil {
		return err
	}
	out := container.TopResponse{Titles: []string{}, Processes: [][]string{}}
	for i, l := range resp.Msg.Lines {
		f := strings.Fields(l)
		if i == 0 {
			out.Titles = f
			continue
		}
		if n := len(out.Titles); len(f) > n { // the last column is the command
			f = append(f[:n-1:n-1], strings.Join(f[n-1:], " "))
		}
		out.Processes = append(out.Processes, f)
	}
	return ok(w, out)
}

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

// toStop is the container that is to be stopped, and how.
func (s *Server) toStop(r *http.Request) (t *shoalv1.Task, how *shoalv1.Stopping, err error) {
	if how, err = stopping(r); err == nil {
		t, err = s.container(r.Context(), r.PathValue("ref"))
	}
	return t, how, err
}

func (s *Server) containerStop(w http.ResponseWriter, r *http.Request) error {
	t, how, err := s.toStop(r)
	if err != nil {
		return err
	}
	if client.Ended(t) {
		w.WriteHeader(http.StatusNotModified)
		return nil
	}
	if err := s.c.StopTask(r.Context(), &shoalv1.StopTaskRequest{Ref: t.Id, Stopping: how}); err != nil {
		return err
	}
	if _, err := s.ended(r.Context(), t, t.Run); err != nil {
		return err
	}
	w.WriteHeader(http.StatusNoContent)
	return nil
}

// ended waits until a run of a task has ended, or a later one. A task that is gone is
// returned as it was.
func (s *Server) ended(ctx context.Context, t *shoalv1.Task, run int32) (*shoalv1.Task, error) {
	watch := s.c.Watch(&shoalv1.WatchRequest{Tasks: []string{t.Id}})
	defer watch.Close()
	for !client.Ended(t) || t.GetStatus().GetRun() < run {
		now, err := watch.Next(ctx)
		if client.IsRetryable(err) && sleep.For(ctx, 200*time.Millisecond) {
			continue // the managers will answer again
		}
		if err != nil {
			return t, err
		}
		if len(now.GetTasks()) == 0 {
			return t, nil
		}
		t = now.GetTasks()[0]
	}
	return t, nil
}

func (s *Server) containerKill(w http.ResponseWriter, r *http.Request) error {
	t, err := s.container(r.Context(), r.PathValue("ref"))
	if err != nil {
		return err
	}
	if client.Ended(t) {
		return status(http.StatusConflict, "cannot kill container: %s: container %s is not running", r.PathValue("ref"), t.Id)
	}
	if _, err := s.c.Node.Kill(r.Context(), client.ForNode(&shoalv1.KillRequest{Task: t.Id, Signal: cmp.Or(r.FormValue("signal"), "KILL")}, t.Node)); err != nil {
		return err
	}
	w.WriteHeader(http.StatusNoContent)
	return nil
}

func (s *Server) containerStart(w http.ResponseWriter, r *http.Request) error {
	return s.again(w, r, false)
}

func (s *Server) containerRestart(w http.ResponseWriter, r *http.Request) error {
	return s.again(w, r, true)
}

func (s *Server) again(w http.ResponseWriter, r *http.Request, restart bool) error {
	t, how, err := s.toStop(r)
	if err != nil {
		return err
	}
	switch {
	case t.Service != "":
		return status(http.StatusBadRequest, "container %s belongs to a service, which starts its tasks itself: use 'docker service update --force'", t.Name)
	case !restart && !client.Ended(t):
		w.WriteHeader(http.StatusNotModified)
		return nil
	}
	req := &shoalv1.StartTaskRequest{Ref: t.Id, Run: t.Run + 1, Restart: restart}
	if restart {
		req.Stopping = how
	} else if x, err := s.execs.get(t.Id); err == nil && x.start.Run == req.Run {
		req.Attach = true // 'docker start -a' has attached before: no output gets lost
	}
	t, err = s.c.StartTask(r.Context(), req)
	if err != nil {
		return err
	}
	if err := s.begun(r.Context(), t); err != nil {
		if t.GetSpec().GetAutoRemove() && r.Context().Err() == nil {
			_ = s.c.StopTask(r.Context(), &shoalv1.StopTaskRequest{Ref: t.Id, Remove: true}) // it may have gone by itself
		}
		return err
	}
	w.WriteHeader(http.StatusNoContent)
	return nil
}

// begun waits until a task's present run has begun: what comes after 'docker start' in a
// script counts on it.
func (s *Server) begun(ctx context.Context, t *shoalv1.Task) error {
	run := t.Run
	watch := s.c.Watch(&shoalv1.WatchRequest{Tasks: []string{t.Id}})
	defer watch.Close()
	for {
		now, err := watch.Next(ctx)
		if client.IsRetryable(err) && sleep.For(ctx, 200*time.Millisecond) {
			continue // the managers will answer again
		}
		if err != nil {
			return err
		}
		if len(now.GetTasks()) == 0 {
			return nil // it has run, and is gone already
		}
		t = now.GetTasks()[0]
		st, err := spec.ParseTaskState(t.GetStatus().GetState())
		text := t.GetStatus().GetMessage()
		ran := strings.HasPrefix(text, "exit status ") || strings.HasPrefix(text, "killed by ")
		switch {
		case err != nil:
			return err
		case t.GetStatus().GetRun() < run: // the one before ends
		case st == spec.TaskRunning, st == spec.TaskComplete, st == spec.TaskStarting && t.GetStatus().GetHealth() != "", strings.Contains(text, "; restart "), st.Ended() && ran:
			return nil
		case st.Ended():
			return status(http.StatusBadRequest, "container %s can't be started: %s%s", t.Name, cmp.Or(text, st.String()), exitWords(int(t.GetStatus().GetExitCode())))
		}
	}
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
	t, err := s.container(r.Context(), r.PathValue("ref"))
	if err != nil {
		return err
	}
	if err := s.c.RenameTask(r.Context(), t.Id, strings.TrimPrefix(r.FormValue("name"), "/")); err != nil {
		return err
	}
	w.WriteHeader(http.StatusNoContent)
	return nil
}

// containerWait sends its headers at once: clients go on only then.
func (s *Server) containerWait(w http.ResponseWriter, r *http.Request) error {
	t, err := s.container(r.Context(), r.PathValue("ref"))
	if err != nil {
		return err
	}
	run := int32(0)
	if c := r.FormValue("condition"); client.Ended(t) && t.Service == "" && (c == "next-exit" || c == "removed" && t.GetSpec().GetAutoRemove()) {
		run = t.Run + 1 // 'docker start -a' waits before it starts
	}
	w.Header().Set("Content-Type", "application/json")
	w.WriteHeader(http.StatusOK)
	if err := http.NewResponseController(w).Flush(); err != nil {
		return err
	}
	t, err = s.ended(r.Context(), t, run)
	out := container.WaitResponse{StatusCode: int64(t.GetStatus().GetExitCode())}
	if err == nil && (!client.Ended(t) || t.GetStatus().GetRun() < run) { // it is gone already
		out.StatusCode = s.execs.exitOf(r.Context(), t.Id)
	}
	if err != nil {
		out.Error = &container.WaitExitError{Message: message(err)}
	}
	_, err = w.Write(compact(out))
	return err
}

func (s *Server) containerRemove(w http.ResponseWriter, r *http.Request) error {
	t, err := s.container(r.Context(), r.PathValue("ref"))
	if err != nil {
		return err
	}
	if !client.Ended(t) && !flag(r, "force") {
		return status(http.StatusConflict, "cannot remove container %q: container is running: stop the container before removing or force remove", t.Name)
	}
	zero := int64(0)
	if err := s.c.StopTask(r.Context(), &shoalv1.StopTaskRequest{Ref: t.Id, Remove: true, Stopping: &shoalv1.Stopping{Signal: "KILL", GraceNs: &zero}}); err != nil {
		return absent(err, "No such container: %s", r.PathValue("ref"))
	}
	if err := s.gone(r.Context(), t.Id); err != nil {
		return err
	}
	w.WriteHeader(http.StatusNoContent)
	return nil
}

// goneTime is how long a node that does not answer is waited for to remove a container.
const goneTime = 20 * time.Second

// gone waits until a container that was removed has left its node: then others may have its
// ports and volumes.
func (s *Server) gone(ctx context.Context, id string) error {
	bounded, cancel := context.WithTimeout(ctx, goneTime)
	defer cancel()
	watch := s.c.Watch(&shoalv1.WatchRequest{Tasks: []string{id}})
	defer watch.Close()
	for {
		now, err := watch.Next(bounded)
		switch {
		case client.IsRetryable(err) && sleep.For(bounded, 200*time.Millisecond): // the managers will answer again
		case bounded.Err() != nil:
			return ctx.Err() // it goes when its node is back
		case err != nil:
			return err
		case len(now.GetTasks()) == 0:
			return nil
		}
	}
}

// containerPrune removes what has ended on this node. Of services it leaves the ended
// tasks, which tell how they went and go by themselves.
func (s *Server) containerPrune(w http.ResponseWriter, r *http.Request) error {
	f, err := parseFilters(r, "label")
	if err != nil {
		return err
	}
	tasks, err := s.here(r.Context(), true)
	if err != nil {
		return err
	}
	out := container.PruneReport{ContainersDeleted: []string{}}
	for _, t := range tasks {
		if t.Service != "" || !client.Ended(t) || !f.labels("label", t.GetSpec().GetLabels()) {
			continue
		}
		if err := s.c.StopTask(r.Context(), &shoalv1.StopTaskRequest{Ref: t.Id, Remove: true}); err != nil {
			if code, _ := statusOf(err); code != http.StatusNotFound { // it is gone already
				return err
			}
			continue
		}
		out.ContainersDeleted = append(out.ContainersDeleted, t.Id)
	}
	for _, id := range out.ContainersDeleted {
		if err := s.gone(r.Context(), id); err != nil {
			return err
		}
	}
	return ok(w, out)
}
