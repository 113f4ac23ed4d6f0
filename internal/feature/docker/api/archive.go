package api

import (
	"archive/tar"
	"context"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"path"
	"strings"

	"github.com/moby/go-archive/compression"
	"github.com/moby/moby/api/types/container"

	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/internal/api/rpc"
	"github.com/shoalnet/shoal/internal/base/msgio"
	"github.com/shoalnet/shoal/internal/diagnosis/cause"
	"github.com/shoalnet/shoal/internal/diagnosis/cause/causeof"
)

// archive copies files of a container: HEAD tells what a path is, GET sends it as a tar
// archive, and PUT extracts an archive in a directory.
func (s *Server) archive(w http.ResponseWriter, r *http.Request) error {
	p := r.FormValue("path")
	if p == "" {
		return status(http.StatusBadRequest, "missing path: name a file or a directory of the container")
	}
	t, err := s.container(r.Context(), r.PathValue("ref"))
	if err != nil {
		return err
	}
	switch {
	case r.Method == http.MethodPut:
		start := &shoalv1.CopyRequest_Start{Path: p, In: true, Owners: true}
		if flag(r, "copyUIDGID") {
			if start.User = t.GetSpec().GetUser(); start.User == "" && t.Posted().Config != nil {
				start.User = t.Posted().Config.User // the image's, before its first start
			}
		}
		if err = s.extract(w, r, t.Task, start); err == nil {
			s.record(r.Context(), t, "extract-to-dir")
		}
		return err
	case r.Method == http.MethodGet, r.Method == http.MethodHead:
		if err = s.pack(w, r, t.Task, p); err == nil && r.Method == http.MethodGet {
			s.record(r.Context(), t, "archive-path")
		}
		return err
	}
	return status(http.StatusMethodNotAllowed, "method %s is not allowed: use HEAD, GET or PUT", r.Method)
}

// copying begins a copy on a task's node. It ends with the context.
func (s *Server) copying(ctx context.Context, t *shoalv1.Task, start *shoalv1.CopyRequest_Start) (*copied, error) {
	start.Task = t.Id
	stream := s.c.Node.Copy(rpc.OnNode(ctx, t.Node))
	if err := stream.Send(&shoalv1.CopyRequest{Msg: &shoalv1.CopyRequest_Start_{Start: start}}); err != nil && !errors.Is(err, io.EOF) {
		return nil, s.c.Explain(err)
	}
	return &copied{s: s, send: stream.Send, receive: stream.Receive, close: stream.CloseRequest}, nil
}

// copied is what a node answers of a copy: an archive, whole only with its last word.
type copied struct {
	s       *Server
	send    func(*shoalv1.CopyRequest) error
	receive func() (*shoalv1.CopyResponse, error)
	close   func() error
}

// next is the node's next message; io.EOF after its last word.
func (c *copied) next() (*shoalv1.CopyResponse, error) {
	m, err := c.receive()
	switch {
	case errors.Is(err, io.EOF):
		return nil, status(http.StatusServiceUnavailable, "the connection to the container's node was lost during the copy: copy it again")
	case err != nil:
		return nil, c.s.c.Explain(err)
	case m.GetFailed() != "":
		code := http.StatusBadRequest
		if causeof.Copy(m).Code == cause.NoFile {
			code = http.StatusNotFound
		}
		return nil, status(code, "%s", m.GetFailed())
	case m.GetDone():
		return nil, io.EOF
	}
	return m, nil
}

// pack sends files out of a container. What they are is in a header, which comes first: it
// is read from the archive's first entry.
func (s *Server) pack(w http.ResponseWriter, r *http.Request, t *shoalv1.Task, p string) error {
	ctx, cancel := context.WithCancel(r.Context())
	defer cancel()
	c, err := s.copying(ctx, t, &shoalv1.CopyRequest_Start{Path: p})
	if err != nil {
		return err
	}
	_ = c.close()
	if _, err := c.next(); err != nil { // what the path leads to
		return absent(err, "Could not find the file %s in container %s", p, r.PathValue("ref"))
	}
	data := &msgio.Reader{Next: func() ([]byte, error) {
		m, err := c.next()
		return m.GetData(), err
	}}
	var begin strings.Builder
	first, err := tar.NewReader(io.TeeReader(data, &begin)).Next()
	if err != nil {
		return fmt.Errorf("archive of %s: %w", p, err)
	}
	info := first.FileInfo()
	stat := container.PathStat{Name: path.Base(path.Clean("/" + p)), Size: first.Size, Mode: info.Mode(), Mtime: first.ModTime, LinkTarget: first.Linkname}
	text, err := json.Marshal(stat)
	if err != nil {
		return err
	}
	w.Header().Set("X-Docker-Container-Path-Stat", base64.StdEncoding.EncodeToString(text))
	if r.Method == http.MethodHead {
		w.WriteHeader(http.StatusOK)
		return nil
	}
	w.Header().Set("Content-Type", "application/x-tar")
	w.WriteHeader(http.StatusOK)
	if _, err := io.WriteString(w, begin.String()); err != nil {
		return err
	}
	_, err = io.Copy(w, data)
	return err
}

// extract takes an archive into a directory of a container.
func (s *Server) extract(w http.ResponseWriter, r *http.Request, t *shoalv1.Task, start *shoalv1.CopyRequest_Start) error {
	content, err := compression.DecompressStream(r.Body)
	if err != nil {
		return status(http.StatusBadRequest, "archive: %v", err)
	}
	defer content.Close()
	ctx, cancel := context.WithCancelCause(r.Context())
	defer cancel(nil)
	c, err := s.copying(ctx, t, start)
	if err != nil {
		return err
	}
	done := make(chan struct{})
	go func() { // ends with the archive, or what it is sent by; the node may refuse it before
		defer close(done)
		defer func() { _ = c.close() }()
		for buf := make([]byte, 64<<10); ; {
			n, err := content.Read(buf)
			if n > 0 && c.send(&shoalv1.CopyRequest{Msg: &shoalv1.CopyRequest_Data{Data: buf[:n]}}) != nil {
				return
			}
			if errors.Is(err, io.EOF) {
				_ = c.send(&shoalv1.CopyRequest{Msg: &shoalv1.CopyRequest_Eof{Eof: true}})
				return
			}
			if err != nil {
				cancel(status(http.StatusBadRequest, "archive: %v", err))
				return
			}
		}
	}()
	_, err = c.next()
	if err != nil && ctx.Err() != nil {
		err = context.Cause(ctx)
	}
	if err != nil && !errors.Is(err, io.EOF) {
		return absent(err, "Could not find the file %s in container %s", start.Path, r.PathValue("ref"))
	}
	<-done // nobody reads the request after its handler
	w.WriteHeader(http.StatusOK)
	return nil
}
