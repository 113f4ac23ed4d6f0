package agent

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"hash/fnv"
	"io"
	"slices"
	"time"

	"connectrpc.com/connect"

	"github.com/shoalnet/shoal/agent/internal/wake"
	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/api/shoal/v1/shoalv1connect"
	"github.com/shoalnet/shoal/internal/msgio"
	"github.com/shoalnet/shoal/internal/sleep"
	"github.com/shoalnet/shoal/runtime"
)

// maxReported is how many images the managers are told of; of more, the latest.
const maxReported = 512

// lookAtImages notes which images this node has, for its reports.
func (m *member) lookAtImages(ctx context.Context) {
	s, ok := m.cfg.Images.(runtime.SharedImages)
	if !ok {
		return
	}
	all, err := s.HeldImages(ctx)
	if err != nil {
		return // containerd is away, of which others tell; it has the images still
	}
	if m.images.hold(all) {
		wake.Up(m.reportWake)
	}
}

// hold takes the node's images, and tells whether they are others than before.
func (k *imageKeeper) hold(all []runtime.HeldImage) bool {
	slices.SortFunc(all, func(a, b runtime.HeldImage) int { return cmp.Or(b.Since.Compare(a.Since), cmp.Compare(a.Name, b.Name)) })
	var list []*shoalv1.HeldImage
	h := fnv.New64a()
	for _, i := range all[:min(len(all), maxReported)] {
		list = append(list, &shoalv1.HeldImage{Name: i.Name, Digest: i.Digest, SinceMs: i.Since.UnixMilli(), Pulled: i.Pulled})
		fmt.Fprintf(h, "%s %s %d %t\n", i.Name, i.Digest, i.Since.UnixMilli(), i.Pulled)
	}
	sum := uint64(0) // none
	if len(list) > 0 {
		sum = max(h.Sum64(), 1)
	}
	k.mu.Lock()
	defer k.mu.Unlock()
	changed := k.sum != sum
	k.held, k.sum = list, sum
	return changed
}

// toReport is what a report says of images: a sum of them, and the list if the leader does
// not have it.
func (k *imageKeeper) toReport() (sum uint64, list []*shoalv1.HeldImage) {
	k.mu.Lock()
	defer k.mu.Unlock()
	if k.told != k.sum {
		list = k.held
	}
	return k.sum, list
}

// reported notes that the leader was told of the images with this sum, and whether it
// wants the list.
func (k *imageKeeper) reported(sum uint64, want bool) {
	k.mu.Lock()
	defer k.mu.Unlock()
	if k.told = sum; want {
		k.told = 0
	}
}

func (k *imageKeeper) isTold() bool {
	k.mu.Lock()
	defer k.mu.Unlock()
	return k.told == k.sum
}

// tellTime bounds how long a command that changed a node's images waits until the leader
// knows.
const tellTime = 2 * time.Second

// tellImages has the leader know what this node's images are now, so that a service that
// is made next finds them.
func (a *Agent) tellImages(ctx context.Context) {
	m := a.current()
	if m == nil {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, tellTime)
	defer cancel()
	m.lookAtImages(ctx)
	for !m.images.isTold() && m.ctx.Err() == nil && sleep.For(ctx, 10*time.Millisecond) {
	}
}

// FindImage implements runtime.ImageNodes.
func (m *member) FindImage(ctx context.Context, image string) (runtime.ImageSource, error) {
	resp, err := m.client.FindImage(ctx, connect.NewRequest(&shoalv1.FindImageRequest{Node: m.ident.NodeID, Image: image}))
	if connect.CodeOf(err) == connect.CodeUnimplemented {
		return runtime.ImageSource{}, nil // by an older leader
	}
	if err != nil {
		return runtime.ImageSource{}, err
	}
	f := resp.Msg
	src := runtime.ImageSource{Digest: f.Digest, Nodes: f.Nodes, Permit: f.Permit, Worker: f.Worker, WorkerDigest: f.WorkerDigest}
	if f.PulledMs != 0 {
		src.Pulled = time.UnixMilli(f.PulledMs)
	}
	return src, nil
}

// ReadImage implements runtime.ImageNodes.
func (m *member) ReadImage(ctx context.Context, from runtime.ImageSource, node, digest string, offset int64) (runtime.ImagePart, io.ReadCloser, error) {
	// Most layers are compressed, and the others are sent faster than they could be.
	c := shoalv1connect.NewNodeClient(m.byID, "http://"+node, connect.WithAcceptCompression("gzip", nil, nil))
	stream, err := c.ImageRead(ctx, connect.NewRequest(&shoalv1.ImageReadRequest{Node: m.ident.NodeID, Image: from.Digest, Permit: from.Permit, Digest: digest, Offset: offset}))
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
