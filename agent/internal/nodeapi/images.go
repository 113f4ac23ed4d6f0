package nodeapi

import (
	"cmp"
	"context"
	"errors"
	"io"
	"slices"
	"strings"
	"sync"
	"time"

	"connectrpc.com/connect"

	"github.com/shoalnet/shoal/api"
	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/internal/api/rpc"
	"github.com/shoalnet/shoal/internal/diagnosis/cause"
	"github.com/shoalnet/shoal/internal/diagnosis/cause/rpcerr"
	imagesnode "github.com/shoalnet/shoal/internal/feature/images/onnode"
	"github.com/shoalnet/shoal/internal/node/apierr"
	"github.com/shoalnet/shoal/internal/runtime"
	"github.com/shoalnet/shoal/internal/runtime/volume"
	"github.com/shoalnet/shoal/spec"
)

// imageStore is the node's, or an error for the caller.
func (a *Server) imageStore() (runtime.Images, error) {
	if a.cfg.Images == nil {
		return nil, apierr.Precondition("%s", imagesnode.NoContainers)
	}
	return a.cfg.Images, nil
}

func imageError(err error) error {
	switch {
	case err == nil, connect.CodeOf(err) == connect.CodePermissionDenied:
		return err
	case errors.Is(err, runtime.ErrNotFound), errors.Is(err, runtime.ErrNoImage), errors.Is(err, volume.ErrNotFound):
		return connect.NewError(connect.CodeNotFound, err)
	case errors.Is(err, runtime.ErrNoLogin):
		return connect.NewError(connect.CodePermissionDenied, err)
	case errors.Is(err, runtime.ErrLoginRefused):
		return connect.NewError(connect.CodeUnauthenticated, err)
	case errors.Is(err, runtime.ErrUnavailable):
		return connect.NewError(connect.CodeFailedPrecondition, err)
	case errors.Is(err, context.Canceled):
		return connect.NewError(connect.CodeCanceled, err)
	}
	return rpcerr.New(connect.CodeFailedPrecondition, err)
}

func wireImage(i runtime.Image) *shoalv1.Image {
	return &shoalv1.Image{Name: i.Name, Ref: i.Ref, Digest: i.Digest, Size: i.Size, CreatedMs: i.Created.UnixMilli(), InUse: i.InUse, Damaged: i.Damaged,
		Labels: i.Labels, Parent: i.Parent, Local: i.Local}
}

// ImageList lists the node's images.
func (a *Server) ImageList(ctx context.Context, _ *shoalv1.ImageListRequest) (*shoalv1.ImageListResponse, error) {
	s, err := a.imageStore()
	if err != nil {
		return nil, err
	}
	all, err := s.Images(ctx)
	if err != nil {
		return nil, imageError(err)
	}
	resp := &shoalv1.ImageListResponse{Node: a.nodeName()}
	for _, i := range all {
		resp.Images = append(resp.Images, wireImage(i))
	}
	return resp, nil
}

// ImagePull fetches an image, and tells how far it is.
func (a *Server) ImagePull(ctx context.Context, req *shoalv1.ImagePullRequest, stream rpc.ServerStream[shoalv1.ImagePullResponse]) error {
	s, err := a.imageStore()
	if err != nil {
		return err
	}
	if err := spec.ValidateImage(req.Image); err != nil {
		return apierr.Invalid("%s", err)
	}
	was, _, _ := s.InspectImage(ctx, req.Image)
	send := serially(stream.Send)
	err = a.transfer(ctx, send, func(ctx context.Context, progress func(string)) error {
		if l, ok := s.(runtime.LayerPuller); ok && req.Layers {
			return l.PullLayers(ctx, req.Image, req.Auth, "user", progress, func(l runtime.LayerProgress) {
				_ = send(&shoalv1.ImagePullResponse{Layer: wireLayer(l)}) // a client that is gone ends the pull by progress
			})
		}
		return s.Pull(ctx, req.Image, req.Auth, "user", progress)
	})
	if err != nil {
		return err
	}
	img, _, err := s.InspectImage(ctx, req.Image)
	if err != nil {
		return imageError(err)
	}
	a.recordImages(ctx, "pull", req.GetImage())
	return send(&shoalv1.ImagePullResponse{Done: withDigest(img), Unchanged: img.Digest == was.Digest && img.Ref == was.Ref})
}

func wireLayer(l runtime.LayerProgress) *shoalv1.LayerProgress {
	return &shoalv1.LayerProgress{Digest: l.Digest, State: l.State, Current: l.Current, Total: l.Total}
}

// serially is send for several goroutines.
func serially[T any](send func(T) error) func(T) error {
	var mu sync.Mutex
	return func(m T) error {
		mu.Lock()
		defer mu.Unlock()
		return send(m)
	}
}

// ImagePush sends an image to its registry, and tells how far it is.
func (a *Server) ImagePush(ctx context.Context, req *shoalv1.ImagePushRequest, stream rpc.ServerStream[shoalv1.ImagePushResponse]) error {
	s, err := a.imageStore()
	if err != nil {
		return err
	}
	p, ok := s.(runtime.ImagePusher)
	if !ok {
		return apierr.Precondition("%s", "this agent can't push images")
	}
	if err := spec.ValidateImage(req.Image); err != nil {
		return apierr.Invalid("%s", err)
	}
	send := serially(stream.Send)
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	digest, size, err := p.PushImage(ctx, req.Image, req.Auth, func(l runtime.LayerProgress) {
		if send(&shoalv1.ImagePushResponse{Layer: wireLayer(l)}) != nil {
			cancel()
		}
	})
	if err != nil {
		return imageError(err)
	}
	a.recordImages(ctx, "push", req.GetImage())
	return send(&shoalv1.ImagePushResponse{Digest: digest, Size: size})
}

// transfer runs get, which brings an image here, and sends its progress.
func (a *Server) transfer(ctx context.Context, send func(*shoalv1.ImagePullResponse) error, get func(ctx context.Context, progress func(string)) error) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	tell := func(c spec.Cause) {
		if send(&shoalv1.ImagePullResponse{Progress: cause.Text(c), Cause: api.Cause(c)}) != nil {
			cancel()
		}
	}
	err := get(cause.Listen(ctx, tell), func(p string) { tell(cause.Otherf("%s", p)) })
	if err != nil {
		return imageError(err)
	}
	a.cfg.TellImages(ctx)
	return nil
}

func withDigest(i runtime.Image) string {
	if strings.Contains(i.Ref, "@") {
		return i.Ref
	}
	return i.Ref + "@" + i.Digest
}

// ImageResolve names the digest that an image has now.
func (a *Server) ImageResolve(ctx context.Context, req *shoalv1.ImageResolveRequest) (*shoalv1.ImageResolveResponse, error) {
	s, err := a.imageStore()
	if err != nil {
		return nil, err
	}
	if err := spec.ValidateImage(req.Image); err != nil {
		return nil, apierr.Invalid("%s", err)
	}
	if req.GetPull() == spec.PullNever && !strings.Contains(req.GetImage(), "@") {
		return a.resolveHeld(ctx, req.GetImage())
	}
	var found runtime.ResolvedImage
	if r, ok := s.(runtime.ImageResolver); ok {
		found, err = r.ResolveImage(ctx, req.Image, req.Auth)
	} else {
		found.Ref, err = s.Resolve(ctx, req.Image, req.Auth)
	}
	if err != nil {
		return nil, imageError(err)
	}
	resp := &shoalv1.ImageResolveResponse{Ref: found.Ref, Loaded: found.Loaded}
	if found.RegistryError != nil {
		resp.RegistryError = found.RegistryError.Error()
	}
	if !found.Pulled.IsZero() {
		resp.PulledMs = found.Pulled.UnixMilli()
	} else if !found.Loaded {
		a.preferLoaded(ctx, req, resp)
	}
	return resp, nil
}

// ImageRemove takes an image away.
func (a *Server) ImageRemove(ctx context.Context, req *shoalv1.ImageRemoveRequest) (*shoalv1.ImageRemoveResponse, error) {
	return a.remove(ctx, func(r *imagesnode.Remover) (imagesnode.Removal, error) { return r.Remove(ctx, req) })
}

// ImagePrune removes images that no task uses, and that no service needs.
func (a *Server) ImagePrune(ctx context.Context, req *shoalv1.ImagePruneRequest) (*shoalv1.ImageRemoveResponse, error) {
	unused := time.Duration(max(req.GetUnusedMs(), 0)) * time.Millisecond
	return a.remove(ctx, func(r *imagesnode.Remover) (imagesnode.Removal, error) {
		return r.Prune(ctx, req.GetAll(), unused, false)
	})
}

// remove makes a removal, and tells the journal and the leader of it.
func (a *Server) remove(
	ctx context.Context, do func(*imagesnode.Remover) (imagesnode.Removal, error),
) (*shoalv1.ImageRemoveResponse, error) {
	s, err := a.imageStore()
	if err != nil {
		return nil, err
	}
	before, _ := s.Images(ctx) // the removal meets the same error
	done, err := do(cmp.Or(a.cfg.Remover, &imagesnode.Remover{Store: s}))
	if a.recordRemoval(before, done.Gone, done.Stays); err != nil {
		return nil, imageError(err)
	}
	a.cfg.TellImages(ctx)
	return &shoalv1.ImageRemoveResponse{Removed: done.Gone, Bytes: done.Bytes, Stays: done.Stays, Notes: done.Notes}, nil
}

// ImageInspect shows an image's own configuration.
func (a *Server) ImageInspect(ctx context.Context, req *shoalv1.ImageInspectRequest) (*shoalv1.ImageInspectResponse, error) {
	s, err := a.imageStore()
	if err != nil {
		return nil, err
	}
	img, cfg, err := s.InspectImage(ctx, req.Image)
	if err != nil {
		return nil, imageError(err)
	}
	return &shoalv1.ImageInspectResponse{Image: wireImage(img), Config: cfg}, nil
}

// ImageLoad reads an archive.
func (a *Server) ImageLoad(ctx context.Context, stream rpc.ClientStream[shoalv1.ImageLoadRequest]) (*shoalv1.ImageLoadResponse, error) {
	s, err := a.imageStore()
	if err != nil {
		return nil, err
	}
	name := ""
	if stream.Receive() {
		name = stream.Msg().Name
	}
	if name != "" {
		if err := spec.ValidateImage(name); err != nil {
			return nil, apierr.Invalid("%s", err)
		}
	}
	r, w := io.Pipe()
	defer r.Close()
	go func() { // ends with the stream, which ends when this handler returns, or with r
		data := []byte{}
		if m := stream.Msg(); m != nil {
			data = m.Data
		}
		for {
			if _, err := w.Write(data); err != nil {
				return
			}
			if !stream.Receive() {
				err := stream.Err()
				if err == nil {
					err = io.EOF
				}
				w.CloseWithError(err)
				return
			}
			data = stream.Msg().Data
		}
	}()
	names, err := s.Load(ctx, r, name)
	if err != nil {
		return nil, imageError(err)
	}
	a.cfg.TellImages(ctx)
	a.recordImages(ctx, "load", names...)
	return &shoalv1.ImageLoadResponse{Images: names}, nil
}

// ImageParts says which parts of images the node has.
func (a *Server) ImageParts(ctx context.Context, req *shoalv1.ImagePartsRequest) (*shoalv1.ImagePartsResponse, error) {
	images, err := a.imageStore()
	if err != nil {
		return nil, err
	}
	resp := &shoalv1.ImagePartsResponse{Parts: map[string]*shoalv1.ImagePartsResponse_Part{}}
	s, can := images.(runtime.ImageParts)
	if !can {
		return resp, nil
	}
	parts, err := s.ImageParts(ctx, req.GetDigests())
	if err == nil && req.GetImage() != "" {
		resp.Digest, resp.Config, err = s.ImageDigests(ctx, req.GetImage())
	}
	if err != nil {
		return nil, imageError(err)
	}
	for asked, p := range parts {
		resp.Parts[asked] = &shoalv1.ImagePartsResponse_Part{Digest: p.Digest, Size: p.Size, Compressed: p.Compressed}
	}
	return resp, nil
}

// ImageSave writes an archive.
func (a *Server) ImageSave(ctx context.Context, req *shoalv1.ImageSaveRequest, stream rpc.ServerStream[shoalv1.ImageSaveResponse]) error {
	s, err := a.imageStore()
	if err != nil {
		return err
	}
	if len(req.Images) == 0 {
		return apierr.Invalid("no image given")
	}
	if err := s.Save(ctx, req.GetImages(), chunks{stream}); err != nil {
		return imageError(err)
	}
	a.recordImages(ctx, "save", req.GetImages()...)
	return nil
}

// RegistryLogin tries a login at its registry.
func (a *Server) RegistryLogin(ctx context.Context, req *shoalv1.RegistryLoginRequest) (*shoalv1.RegistryLoginResponse, error) {
	checker, ok := a.cfg.Images.(runtime.LoginChecker)
	if !ok {
		return nil, apierr.Precondition("%s", imagesnode.NoContainers)
	}
	return &shoalv1.RegistryLoginResponse{}, imageError(checker.CheckLogin(ctx, req.GetAuth()))
}

// chunks sends what is written in messages of a bounded size.
type chunks struct {
	stream rpc.ServerStream[shoalv1.ImageSaveResponse]
}

func (c chunks) Write(b []byte) (int, error) {
	n := 0
	for p := range slices.Chunk(b, 256<<10) {
		if err := c.stream.Send(&shoalv1.ImageSaveResponse{Data: p}); err != nil {
			return n, err
		}
		n += len(p)
	}
	return n, nil
}
