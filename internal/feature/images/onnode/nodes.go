package onnode

import (
	"cmp"
	"context"
	"errors"
	"io"
	"slices"
	"time"

	"connectrpc.com/connect"

	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/internal/base/msgio"
	"github.com/shoalnet/shoal/internal/runtime"
)

// FindImage implements runtime.ImageNodes.
func (k *Keeper) FindImage(ctx context.Context, image string) (runtime.ImageSource, error) {
	f, err := k.cfg.Managers.FindImage(ctx, &shoalv1.FindImageRequest{Node: k.cfg.Node, Image: image})
	if err != nil {
		return runtime.ImageSource{}, err
	}
	src := runtime.ImageSource{Digest: f.Digest, Nodes: f.Nodes, Permit: f.Permit, Worker: f.Worker, WorkerDigest: f.WorkerDigest}
	if f.PulledMs != 0 {
		src.Pulled = time.UnixMilli(f.PulledMs)
	}
	if f.GetLoadedMs() != 0 {
		src.Loaded = time.UnixMilli(f.GetLoadedMs())
	}
	return src, nil
}

// ReadImage implements runtime.ImageNodes.
func (k *Keeper) ReadImage(ctx context.Context, from runtime.ImageSource, node, digest string, offset int64) (runtime.ImagePart, io.ReadCloser, error) {
	stream, err := k.cfg.Dial(node).ImageRead(ctx, &shoalv1.ImageReadRequest{Node: k.cfg.Node, Image: from.Digest, Permit: from.Permit, Digest: digest, Offset: offset})
	if err != nil {
		return runtime.ImagePart{}, nil, err
	}
	if !stream.Receive() {
		err := cmp.Or(stream.Err(), io.ErrUnexpectedEOF)
		_ = stream.Close() // which has ended
		if no := (*connect.Error)(nil); errors.As(err, &no) && slices.Contains([]connect.Code{connect.CodeNotFound, connect.CodePermissionDenied, connect.CodeUnimplemented}, no.Code()) {
			err = &runtime.RefusedError{Why: no.Message()}
		}
		return runtime.ImagePart{}, nil, err
	}
	first := stream.Msg()
	data := &msgio.Reader{Data: first.Data, Next: func() ([]byte, error) {
		if !stream.Receive() {
			return nil, cmp.Or(stream.Err(), io.EOF)
		}
		return stream.Msg().Data, nil
	}}
	return runtime.ImagePart{MediaType: first.MediaType, Size: first.Size}, struct {
		io.Reader
		io.Closer
	}{data, stream}, nil
}
