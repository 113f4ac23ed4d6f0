package nodeapi

import (
	"context"

	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/internal/node/apierr"
	"github.com/shoalnet/shoal/internal/runtime"
	"github.com/shoalnet/shoal/spec"
)

// ImageTag gives an image of this node another name besides.
func (a *Server) ImageTag(ctx context.Context, req *shoalv1.ImageTagRequest) (*shoalv1.ImageTagResponse, error) {
	s, err := a.imageStore()
	if err != nil {
		return nil, err
	}
	tagger, ok := s.(runtime.ImageTagger)
	if !ok {
		return nil, apierr.Precondition("%s", "this node doesn't support image tags")
	}
	if err := spec.ValidateImage(req.Name); err != nil {
		return nil, apierr.Invalid("%s", err)
	}
	if err := tagger.TagImage(ctx, req.Image, req.Name); err != nil {
		return nil, imageError(err)
	}
	a.cfg.TellImages(ctx)
	a.recordImages(ctx, "tag", req.GetName())
	return &shoalv1.ImageTagResponse{}, nil
}
