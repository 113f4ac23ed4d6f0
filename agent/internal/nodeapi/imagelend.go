package nodeapi

import (
	"context"
	"errors"
	"fmt"
	"io"

	"connectrpc.com/connect"

	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/internal/api/rpc"
	"github.com/shoalnet/shoal/internal/control"
	"github.com/shoalnet/shoal/internal/node/apierr"
	"github.com/shoalnet/shoal/internal/runtime"
	"github.com/shoalnet/shoal/spec"
)

// Bounds of what is sent to other nodes.
const (
	maxLent  = 64        // parts of images at a time; who asks for more waits
	lentSize = 256 << 10 // bytes of a message
)

// sharedImages are the node's, if it exchanges them with others.
func (a *Server) sharedImages() (runtime.SharedImages, error) {
	s, err := a.imageStore()
	if err != nil {
		return nil, err
	}
	shared, ok := s.(runtime.SharedImages)
	if !ok {
		return nil, connect.NewError(connect.CodeUnimplemented, errors.New("this agent doesn't share images with other nodes"))
	}
	return shared, nil
}

// ImageRead sends a part of an image to a node that a manager permits to read it.
func (a *Server) ImageRead(ctx context.Context, r *shoalv1.ImageReadRequest, stream rpc.ServerStream[shoalv1.ImageReadResponse]) error {
	s, err := a.sharedImages()
	if err != nil {
		return err
	}
	var nodes []spec.Node
	if assigned := a.cfg.Assignment(); assigned != nil {
		nodes = assigned.Nodes
	}
	permit := control.ImagePermit{Reader: r.Node, Digest: r.Image, Login: true}
	signed := permit.SignedBy(nodes, r.Permit)
	if !signed {
		permit.Login = false
		signed = permit.SignedBy(nodes, r.Permit)
	}
	if !signed {
		return connect.NewError(connect.CodePermissionDenied, fmt.Errorf("node %s has no permission from a manager to read image %s from node %s", r.Node, r.Image, a.nodeName()))
	}
	select {
	case a.lending <- struct{}{}:
		defer func() { <-a.lending }()
	case <-ctx.Done():
		return ctx.Err()
	}
	part, data, err := s.OpenImage(ctx, r.Image, r.Digest, r.Offset, permit.Login)
	if err != nil {
		return imageError(err)
	}
	defer data.Close()
	if err := stream.Send(&shoalv1.ImageReadResponse{MediaType: part.MediaType, Size: part.Size}); err != nil {
		return err
	}
	for buf := make([]byte, lentSize); ; {
		n, err := io.ReadFull(data, buf)
		if n > 0 {
			if err := stream.Send(&shoalv1.ImageReadResponse{Data: buf[:n]}); err != nil {
				return err
			}
		}
		if errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF) {
			return nil
		}
		if err != nil {
			return imageError(err)
		}
	}
}

// ImageFetch takes an image from other nodes, and tells how far it is.
func (a *Server) ImageFetch(ctx context.Context, r *shoalv1.ImageFetchRequest, stream rpc.ServerStream[shoalv1.ImagePullResponse]) error {
	s, err := a.sharedImages()
	if err != nil {
		return err
	}
	if err := spec.ValidateImage(r.Image); err != nil {
		return apierr.Invalid("%s", err)
	}
	if r.Digest == "" || len(r.Nodes) == 0 {
		return apierr.Invalid("image %s: the request needs its digest and the nodes that have it", r.Image)
	}
	send := serially(stream.Send)
	err = a.transfer(ctx, send, func(ctx context.Context, progress func(string)) error {
		return s.FetchImage(ctx, r.Image, runtime.ImageSource{Digest: r.Digest, Nodes: r.Nodes, Permit: r.Permit}, progress)
	})
	if err != nil {
		return err
	}
	return send(&shoalv1.ImagePullResponse{Done: r.Image})
}
