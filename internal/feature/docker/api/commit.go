package api

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"

	"connectrpc.com/connect"
	image "github.com/moby/docker-image-spec/specs-go/v1"
	"github.com/moby/moby/api/types/container"

	"github.com/shoalnet/shoal/api"
	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/internal/api/rpc"
	"github.com/shoalnet/shoal/internal/base/msgio"
	"github.com/shoalnet/shoal/internal/base/printable"
	"github.com/shoalnet/shoal/internal/feature/docker"
	"github.com/shoalnet/shoal/internal/feature/docker/internal/containers"
)

func (s *Server) containerPause(w http.ResponseWriter, r *http.Request) error {
	return s.pause(w, r, true)
}

func (s *Server) containerUnpause(w http.ResponseWriter, r *http.Request) error {
	return s.pause(w, r, false)
}

func (s *Server) pause(w http.ResponseWriter, r *http.Request, freeze bool) error {
	t, err := s.container(r.Context(), r.PathValue("ref"))
	switch {
	case err != nil:
		return err
	case !t.Runs():
		return notRunning(t)
	}
	if _, err := s.c.Node.Pause(rpc.OnNode(r.Context(), t.Node), &shoalv1.PauseRequest{Task: t.Id, Resume: !freeze}); err != nil {
		if connect.CodeOf(err) == connect.CodeAlreadyExists {
			return status(http.StatusConflict, "Container %s is %s paused", t.Id, map[bool]string{true: "already", false: "not"}[freeze])
		}
		return err
	}
	return noContent(w, s.shows(r.Context(), t, func(now containers.Container) bool {
		return (now.Status() == container.StatePaused) == freeze || !now.Runs()
	}))
}

// containerUpdate changes limits on the container's node first: its kernel may refuse them.
func (s *Server) containerUpdate(w http.ResponseWriter, r *http.Request) error {
	var in container.UpdateConfig
	if err := decode(r, &in); err != nil {
		return err
	}
	ctx := r.Context()
	t, err := s.container(ctx, r.PathValue("ref"))
	if err != nil {
		return err
	}
	if t.Service != "" {
		return status(http.StatusBadRequest, "container %s belongs to a service, which has its limits: use 'docker service update'", t.Name)
	}
	had, err := api.ToTask(t.Task)
	if err != nil {
		return err
	}
	posted := t.Updated(&in.Resources)
	limits, restart, warnings, err := docker.ToUpdate(had.Spec, in)
	if err != nil {
		return badInput(err)
	}
	limit := func(l *shoalv1.Resources) error {
		if limits == had.Spec.Resources || !t.Runs() {
			return nil
		}
		_, err := s.c.Node.Limit(rpc.OnNode(ctx, t.Node), &shoalv1.LimitRequest{Task: t.Id, Resources: l})
		return err
	}
	all := api.Resources(limits)
	if all == nil {
		all = &shoalv1.Resources{}
	}
	if err := limit(all); err != nil {
		return err
	}
	req := &shoalv1.UpdateTaskRequest{Ref: t.GetId(), Resources: all, Restart: &restart, Docker: posted}
	if err := s.update(ctx, req); err != nil {
		return errors.Join(err, limit(t.GetSpec().GetResources()))
	}
	if err := s.shows(ctx, t, func(now containers.Container) bool {
		return api.ToResources(now.GetSpec().GetResources()) == limits && now.GetSpec().GetRestart() == restart &&
			(posted == "" || now.GetDocker() != t.GetDocker())
	}); err != nil {
		return err
	}
	s.record(ctx, t, "update")
	if warnings == nil {
		warnings = []string{}
	}
	return ok(w, container.UpdateResponse{Warnings: printable.Lines(warnings)})
}

func (s *Server) containerChanges(w http.ResponseWriter, r *http.Request) error {
	t, err := s.container(r.Context(), r.PathValue("ref"))
	if err != nil {
		return err
	}
	out := []container.FilesystemChange{}
	stream, err := s.c.Node.Changes(rpc.OnNode(r.Context(), t.Node), &shoalv1.ChangesRequest{Task: t.Id})
	if err != nil {
		return s.c.Explain(err)
	}
	defer stream.Close()
	for stream.Receive() {
		for _, c := range stream.Msg().Changes {
			out = append(out, container.FilesystemChange{Path: string(c.Path), Kind: container.ChangeType(c.Kind)})
		}
	}
	if err := stream.Err(); err != nil {
		return s.c.Explain(err)
	}
	return ok(w, out)
}

func (s *Server) containerExport(w http.ResponseWriter, r *http.Request) error {
	t, err := s.container(r.Context(), r.PathValue("ref"))
	if err != nil {
		return err
	}
	stream, err := s.c.Node.Export(rpc.OnNode(r.Context(), t.Node), &shoalv1.ExportRequest{Task: t.Id})
	if err != nil {
		return s.c.Explain(err)
	}
	defer stream.Close()
	defer s.record(r.Context(), t, "export")
	return sendArchive(s, w, stream)
}

// sendArchive sends a tar archive that comes in messages. An error before the first data
// becomes the answer's status.
func sendArchive[T any, M interface {
	*T
	GetData() []byte
}](s *Server, w http.ResponseWriter, stream rpc.ServerStreamForClient[T]) error {
	archive := &msgio.Reader{Next: func() ([]byte, error) {
		switch {
		case stream.Receive():
			return M(stream.Msg()).GetData(), nil
		case stream.Err() != nil:
			return nil, s.c.Explain(stream.Err())
		}
		return nil, io.EOF
	}}
	var err error
	if archive.Data, err = archive.Next(); err != nil && !errors.Is(err, io.EOF) {
		return err
	}
	w.Header().Set("Content-Type", "application/x-tar")
	_, err = io.Copy(w, archive)
	return err
}

// commit makes an image of a container of this node.
func (s *Server) commit(w http.ResponseWriter, r *http.Request) error {
	var given *container.Config
	if r.ContentLength != 0 {
		if err := decode(r, &given); err != nil {
			return err
		}
	}
	ctx := r.Context()
	t, err := s.container(ctx, r.FormValue("container"))
	if err != nil {
		return err
	}
	if m, err := s.info(ctx); err != nil {
		return err
	} else if t.Node != m.Node.GetId() {
		return status(http.StatusBadRequest, "container %s is on another node: commit it there, as the image is made where the container is", t.Name)
	}
	name := r.FormValue("repo")
	if tag := r.FormValue("tag"); tag != "" && name != "" {
		name += ":" + tag
	}
	had, err := api.ToTask(t.Task)
	if err != nil {
		return err
	}
	var base struct{ Config image.DockerOCIImageConfig }
	if i, err := s.c.Node.ImageInspect(ctx, &shoalv1.ImageInspectRequest{Image: had.Spec.Image}); err == nil {
		if err := json.Unmarshal(i.Config, &base); err != nil {
			return fmt.Errorf("configuration of image %s: %w", had.Spec.Image, err)
		}
	}
	config, err := docker.ToCommit(base.Config, had.Spec, given, r.Form["changes"])
	if err != nil {
		return badInput(err)
	}
	text, err := json.Marshal(config)
	if err != nil {
		return err
	}
	pause := r.FormValue("pause") == "" || flag(r, "pause")
	resp, err := s.c.Node.Commit(ctx, &shoalv1.CommitRequest{Task: t.Id, Image: name, Config: text, Author: r.FormValue("author"), Comment: r.FormValue("comment"), Pause: pause})
	if err != nil {
		return err
	}
	s.record(ctx, t, "commit", "comment", r.FormValue("comment"), "imageID", resp.GetDigest(), "imageRef", name)
	return answer(w, http.StatusCreated, container.CommitResponse{ID: resp.Digest})
}
