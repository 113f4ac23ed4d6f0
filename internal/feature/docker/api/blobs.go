package api

import (
	"context"
	"net/http"
	"strconv"

	"github.com/moby/moby/api/types/swarm"

	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/internal/feature/docker"
	"github.com/shoalnet/shoal/spec"
)

// blobKind is what secrets and configs differ in.
type blobKind struct {
	kind spec.BlobKind
	path string
	show func(*shoalv1.Blob) any
}

var (
	secrets = blobKind{spec.KindSecret, "secrets", func(b *shoalv1.Blob) any { return docker.Secret(b) }}
	configs = blobKind{spec.KindConfig, "configs", func(b *shoalv1.Blob) any { return docker.Config(b) }}
)

func (s *Server) blobs(ctx context.Context, k blobKind, refs ...string) ([]*shoalv1.Blob, error) {
	resp, err := s.c.Control.ListBlobs(ctx, &shoalv1.ListBlobsRequest{Kind: string(k.kind), Refs: refs})
	if err != nil {
		if len(refs) > 0 {
			err = absent(err, "%s %s not found", k.kind, refs[0])
		}
		return nil, err
	}
	if len(refs) == 1 && len(resp.Blobs) != 1 {
		return nil, status(http.StatusNotFound, "%s %s not found", k.kind, refs[0])
	}
	return resp.Blobs, nil
}

func (s *Server) blobList(k blobKind) handler {
	return func(w http.ResponseWriter, r *http.Request) error {
		f, err := parseFilters(r, "id", "label", "name", "names")
		if err != nil {
			return err
		}
		list, err := s.blobs(r.Context(), k)
		if err != nil {
			return err
		}
		out := []any{}
		for _, b := range list {
			if f.prefix("id", b.Id) && f.prefix("name", b.Name) && f.is("names", b.Name) && f.labels("label", b.Labels) {
				out = append(out, k.show(b))
			}
		}
		return ok(w, out)
	}
}

func (s *Server) blobInspect(k blobKind) handler {
	return func(w http.ResponseWriter, r *http.Request) error {
		list, err := s.blobs(r.Context(), k, r.PathValue("ref"))
		if err != nil {
			return err
		}
		return ok(w, k.show(list[0]))
	}
}

// spec reads what is posted. Secrets and configs have the same fields, but for drivers.
func (k blobKind) posted(r *http.Request) (in swarm.SecretSpec, err error) {
	if err := decode(r, &in); err != nil {
		return in, err
	}
	if in.Driver != nil && in.Driver.Name != "" {
		return in, status(http.StatusNotImplemented, "%s driver %s is not supported: post its data", k.kind, in.Driver.Name)
	}
	return in, nil
}

func (s *Server) blobCreate(k blobKind) handler {
	return func(w http.ResponseWriter, r *http.Request) error {
		in, err := k.posted(r)
		if err != nil {
			return err
		}
		b := &shoalv1.Blob{Kind: string(k.kind), Name: in.Name, Labels: in.Labels, Data: in.Data}
		if in.Templating != nil {
			b.Templating = in.Templating.Name
		}
		resp, err := s.c.Control.CreateBlob(r.Context(), &shoalv1.CreateBlobRequest{Blob: b})
		if err != nil {
			return taken(err, string(k.kind), b.Name)
		}
		return answer(w, http.StatusCreated, map[string]string{"ID": resp.Blob.Id})
	}
}

// blobUpdate changes labels. Data may be posted if it is what is there: 'stack deploy' does
// so every time.
func (s *Server) blobUpdate(k blobKind) handler {
	return func(w http.ResponseWriter, r *http.Request) error {
		in, err := k.posted(r)
		if err != nil {
			return err
		}
		list, err := s.blobs(r.Context(), k, r.PathValue("ref"))
		if err != nil {
			return err
		}
		if v := r.FormValue("version"); v != "" && v != "0" && v != strconv.FormatUint(list[0].GetVersion(), 10) {
			return status(http.StatusInternalServerError, outOfSequence)
		}
		if in.Name != "" && in.Name != list[0].Name {
			return status(http.StatusBadRequest, "only updates to Labels are allowed")
		}
		_, err = s.c.Control.UpdateBlob(r.Context(), &shoalv1.UpdateBlobRequest{Kind: string(k.kind), Ref: list[0].Id, Labels: in.Labels, Data: in.Data})
		if err != nil {
			return err
		}
		w.WriteHeader(http.StatusOK)
		return nil
	}
}

func (s *Server) blobRemove(k blobKind) handler {
	return func(w http.ResponseWriter, r *http.Request) error {
		list, err := s.blobs(r.Context(), k, r.PathValue("ref"))
		if err != nil {
			return err
		}
		if _, err := s.c.Control.RemoveBlob(r.Context(), &shoalv1.RemoveBlobRequest{Kind: string(k.kind), Ref: list[0].Id}); err != nil {
			name := list[0].GetName()
			return reworded(err, name+" is in use by service ", "'"+name+"' is in use by the following service: ")
		}
		w.WriteHeader(http.StatusNoContent)
		return nil
	}
}
