package api

import (
	"context"
	"net/http"
	"slices"

	"github.com/moby/moby/api/types/image"

	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/internal/diagnosis/cause"
	"github.com/shoalnet/shoal/internal/diagnosis/cause/causeof"
)

func (s *Server) imageRemove(w http.ResponseWriter, r *http.Request) error {
	ref, force := r.PathValue("name"), flag(r, "force")
	all, err := s.images(r.Context())
	if err != nil {
		return err
	}
	i, err := all.find(ref)
	if err != nil {
		return err
	}
	if all.named(ref) == nil && len(i.tags) > 1 && !force {
		return status(http.StatusConflict, "conflict: unable to delete %s (must be forced) - image is referenced in "+
			"multiple repositories", ref)
	}
	out, err := s.removeImage(r.Context(), i, &shoalv1.ImageRemoveRequest{Image: ref, Force: force, UntagNeeded: true})
	if err != nil {
		return err
	}
	return ok(w, out)
}

// removeImage removes one name of an image, or all of them by its ID.
func (s *Server) removeImage(ctx context.Context, i *nodeImage, req *shoalv1.ImageRemoveRequest) ([]image.DeleteResponse, error) {
	req.KeepNeeded = true
	resp, err := s.c.Node.ImageRemove(ctx, req)
	if err != nil {
		if causeof.Error(err).Code == cause.InUse {
			return nil, status(http.StatusConflict, "conflict: %s", message(err))
		}
		return nil, absent(err, "No such image: %s", req.GetImage())
	}
	out := []image.DeleteResponse{}
	for _, name := range resp.GetRemoved() {
		if name = familiar(name); slices.Contains(i.tags, name) || slices.Contains(i.digests, name) {
			out = append(out, image.DeleteResponse{Untagged: name})
		}
	}
	if len(resp.GetRemoved()) >= len(i.refs) && !resp.GetStays() {
		out = append(out, image.DeleteResponse{Deleted: i.id})
	}
	return out, nil
}

// imagePrune removes the images that no container has and no service needs: those without a tag, or all.
func (s *Server) imagePrune(w http.ResponseWriter, r *http.Request) error {
	wanted, f, err := pruneFilter(r, "dangling")
	if err != nil {
		return err
	}
	all, err := s.images(r.Context())
	if err != nil {
		return err
	}
	dangling, given := f.flag("dangling")
	out := image.PruneReport{ImagesDeleted: []image.DeleteResponse{}}
	for _, i := range all {
		if len(i.first.GetInUse()) > 0 || len(i.tags) > 0 && (dangling || !given) ||
			!wanted(i.first.GetLabels(), i.created()) {
			continue
		}
		gone, err := s.removeImage(r.Context(), i, &shoalv1.ImageRemoveRequest{Image: i.id})
		if isStatus(err, http.StatusNotFound) || isStatus(err, http.StatusConflict) { // since it was listed
			continue
		} else if err != nil {
			return err
		}
		out.ImagesDeleted = append(out.ImagesDeleted, gone...)
		out.SpaceReclaimed += uint64(max(i.first.GetSize(), 0))
	}
	s.recordPrune(r.Context(), "image", out.SpaceReclaimed)
	return ok(w, out)
}
