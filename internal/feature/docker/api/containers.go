package api

import (
	"context"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/moby/moby/api/types/container"

	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/internal/api/rpc"
	"github.com/shoalnet/shoal/internal/feature/docker"
	"github.com/shoalnet/shoal/internal/feature/docker/internal/containers"
)

func (s *Server) containerList(w http.ResponseWriter, r *http.Request) error {
	f, err := parseFilters(r, "ancestor", "before", "exited", "expose", "health", "id", "is-task", "isolation", "label",
		"name", "network", "publish", "since", "status", "volume")
	if err != nil {
		return err
	}
	ctx := r.Context()
	all, nets, err := s.here(ctx, flag(r, "size"))
	if err != nil {
		return err
	}
	images := s.lazyImages(ctx)
	wanted, err := containerFilter(f, all, images)
	if err != nil {
		return err
	}
	limit, _ := strconv.Atoi(r.FormValue("limit"))
	ended := flag(r, "all") || limit > 0 || len(f["status"]) > 0
	out := []container.Summary{}
	for _, c := range all {
		if !ended && !c.Active() || limit > 0 && len(out) == limit {
			continue
		}
		if d, ok := s.summary(c, nets, images); ok && wanted(c, d) {
			out = append(out, d)
		}
	}
	return ok(w, out)
}

// summary returns a container for a list, which one odd container must not spoil.
func (s *Server) summary(c containers.Container, nets docker.Networks, images func() imageSet) (container.Summary, bool) {
	d, err := c.Summary(nets)
	if err != nil {
		s.log.Warn("Docker's API: can't convert a task to a container", "task", c.GetName(), "error", err)
		return d, false
	}
	if d.ImageID == "" && c.Image() != "" {
		if i, err := images().find(c.Image()); err == nil {
			d.ImageID = i.id
		}
	}
	return d, true
}

func (s *Server) containerInspect(w http.ResponseWriter, r *http.Request) error {
	ctx := r.Context()
	c, err := s.container(ctx, r.PathValue("ref"))
	if err != nil {
		return err
	}
	isTask := namesTask(c, r.PathValue("ref"))
	if isTask && !docker.HasContainer(c.Task) { // the client then asks for the task
		return status(http.StatusNotFound, "No such container: %s", r.PathValue("ref"))
	}
	nets := s.networksOf(ctx, docker.NetworksOf(c.Networks), c)
	d, err := c.Inspect(nets)
	if err != nil {
		return err
	}
	if d.Image == "" && c.Image() != "" {
		i, err := s.c.Node.ImageInspect(rpc.OnNode(ctx, c.GetNode()), &shoalv1.ImageInspectRequest{Image: c.Image()})
		if err == nil {
			d.Image = i.GetImage().GetDigest()
		}
	}
	if flag(r, "size") {
		d.SizeRw = new(s.ownSize(ctx, c))
	}
	if !isTask {
		return ok(w, d)
	}
	both, err := withTask(d, c, nets)
	if err != nil {
		return err
	}
	return ok(w, both)
}

// ownSize returns the bytes that a container has beyond its image's; 0 if its node doesn't tell.
func (s *Server) ownSize(ctx context.Context, c containers.Container) int64 {
	req := &shoalv1.LocalTasksRequest{Ref: c.GetId(), Size: true}
	resp, err := s.c.Node.LocalTasks(rpc.OnNode(ctx, c.GetNode()), req)
	if err != nil {
		return 0
	}
	now, _ := containers.Exactly(containers.Of(resp), c.GetId())
	return now.Life.GetSize()
}

func (s *Server) containerTop(w http.ResponseWriter, r *http.Request) error {
	t, err := s.container(r.Context(), r.PathValue("ref"))
	if err != nil {
		return err
	}
	if !t.Runs() {
		return notRunning(t)
	}
	resp, err := s.c.Node.Top(rpc.OnNode(r.Context(), t.Node), &shoalv1.TopRequest{Task: t.Id, Args: strings.Fields(r.FormValue("ps_args"))})
	if err != nil {
		return err
	}
	out := container.TopResponse{Titles: []string{}, Processes: [][]string{}}
	for i, l := range resp.Lines {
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

// containerPrune removes what has ended on this node. Of services it leaves the ended
// tasks, which tell how they went and go by themselves.
func (s *Server) containerPrune(w http.ResponseWriter, r *http.Request) error {
	wanted, _, err := pruneFilter(r)
	if err != nil {
		return err
	}
	ctx := r.Context()
	all, _, err := s.here(ctx, false)
	if err != nil {
		return err
	}
	all = slices.DeleteFunc(all, func(c containers.Container) bool {
		return c.GetService() != "" || !c.Rests() || c.Status() == container.StateRemoving ||
			!wanted(c.GetSpec().GetLabels(), time.UnixMilli(c.GetCreatedMs()))
	})
	out := container.PruneReport{ContainersDeleted: []string{}}
	for _, c := range all {
		size := s.ownSize(ctx, c)
		if err := s.remove(ctx, c, false); isStatus(err, http.StatusNotFound) { // it is gone already
			continue
		} else if err != nil {
			return err
		}
		out.ContainersDeleted = append(out.ContainersDeleted, c.GetId())
		out.SpaceReclaimed += uint64(max(size, 0))
	}
	s.recordPrune(ctx, "container", out.SpaceReclaimed)
	return ok(w, out)
}
