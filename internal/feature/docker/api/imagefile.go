package api

import (
	"context"
	"errors"
	"io"
	"net/http"
	"strings"

	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/internal/diagnosis/cause"
	"github.com/shoalnet/shoal/internal/diagnosis/cause/causeof"
)

// imageLoad takes an archive of 'docker save' into this node.
func (s *Server) imageLoad(w http.ResponseWriter, r *http.Request) error {
	names, err := s.load(r.Context(), r.Body)
	if causeof.Error(err).Code == cause.BadArchive { // which clients look for in the stream
		w.Header().Set("Content-Type", "application/json")
		return (&progress{w: w, begun: true}).end(err)
	}
	if err != nil {
		return err
	}
	w.Header().Set("Content-Type", "application/json")
	for _, name := range names {
		text := "Loaded image: " + name
		if _, id, nameless := strings.Cut(name, "@"); nameless {
			text = "Loaded image ID: " + id
		}
		if _, err := w.Write(compact(map[string]string{"stream": text + "\n"})); err != nil {
			return err
		}
	}
	return nil
}

// load loads the images of an archive under their own names.
func (s *Server) load(ctx context.Context, archive io.Reader) ([]string, error) {
	stream := s.c.Node.ImageLoad(ctx)
	for buf := make([]byte, 64<<10); ; {
		n, err := archive.Read(buf)
		if n > 0 && stream.Send(&shoalv1.ImageLoadRequest{Data: buf[:n]}) != nil {
			break // the answer says why
		}
		if errors.Is(err, io.EOF) {
			break
		}
		if err != nil {
			return nil, status(http.StatusBadRequest, "archive of images: %v", err)
		}
	}
	resp, err := stream.CloseAndReceive()
	if err != nil {
		return nil, s.c.Explain(err)
	}
	return resp.Msg.Images, nil
}

func (s *Server) imageSave(w http.ResponseWriter, r *http.Request) error {
	if err := r.ParseForm(); err != nil {
		return status(http.StatusBadRequest, "%v", err)
	}
	var names []string
	for _, v := range r.Form["names"] {
		names = append(names, strings.Split(v, ",")...)
	}
	if len(names) == 0 {
		return status(http.StatusBadRequest, "no image name given")
	}
	return s.saveImages(w, r, names)
}

// saveImages sends images of this node as an archive. A name without a tag stands for all its tags.
func (s *Server) saveImages(w http.ResponseWriter, r *http.Request, refs []string) error {
	images := s.lazyImages(r.Context())
	var names []string
	for _, ref := range refs {
		name, err := s.imageNamed(r.Context(), ref)
		if err != nil {
			return err
		}
		tags := images().tagsOf(name)
		if len(tags) == 0 {
			tags = []string{name}
		}
		names = append(names, tags...)
	}
	stream, err := s.c.Node.ImageSave(r.Context(), &shoalv1.ImageSaveRequest{Images: names})
	if err != nil {
		return absent(s.c.Explain(err), "No such image: %s", names[0])
	}
	defer stream.Close()
	return absent(sendArchive(s, w, stream), "No such image: %s", names[0])
}

// imageTag gives an image of this node another name: /images/NAME/tag.
func (s *Server) imageTag(w http.ResponseWriter, r *http.Request) error {
	name, is := strings.CutSuffix(r.PathValue("name"), "/tag")
	if !is {
		if name, push := strings.CutSuffix(r.PathValue("name"), "/push"); push {
			return s.imagePush(w, r, name)
		}
		return notFound(w, r)
	}
	to := r.FormValue("repo")
	if tag := r.FormValue("tag"); tag != "" {
		to += ":" + tag
	}
	name, err := s.imageNamed(r.Context(), name)
	if err != nil {
		return err
	}
	if _, err := s.c.Node.ImageTag(r.Context(), &shoalv1.ImageTagRequest{Image: name, Name: to}); err != nil {
		return absent(err, "No such image: %s", name)
	}
	w.WriteHeader(http.StatusCreated)
	return nil
}
