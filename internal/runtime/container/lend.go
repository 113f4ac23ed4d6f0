package container

import (
	"context"
	"fmt"
	"io"
	"slices"
	"strconv"
	"time"

	"github.com/containerd/containerd/v2/core/content"
	"github.com/containerd/containerd/v2/core/images"
	"github.com/containerd/errdefs"
	"github.com/opencontainers/go-digest"
	ocispec "github.com/opencontainers/image-spec/specs-go/v1"

	"github.com/shoalnet/shoal/internal/runtime"
	"github.com/shoalnet/shoal/internal/runtime/imagename"
)

// HeldImages implements runtime.SharedImages.
func (e *Executor) HeldImages(ctx context.Context) ([]runtime.HeldImage, error) {
	ctx, cancel := context.WithTimeout(ctx, rpcTimeout)
	defer cancel()
	c, ctx, err := e.conn(ctx)
	if err != nil {
		return nil, err
	}
	all, err := c.ImageService().List(ctx)
	if err != nil {
		return nil, e.unavailable(err)
	}
	out := make([]runtime.HeldImage, 0, len(all))
	for _, i := range all {
		out = append(out, heldImage(i))
	}
	return out, nil
}

// labelCopied is "true" on an image that a task got from other nodes. It may be in no registry.
const labelCopied = "net.shoal.copied"

func heldImage(i images.Image) runtime.HeldImage {
	by := i.Labels[labelBy]
	h := runtime.HeldImage{Name: i.Name, Digest: i.Target.Digest.String(), Since: i.CreatedAt, Pulled: by == "user" || by == "task"}
	if i.Labels[labelCopied] != "" && !imagename.IsTag(i.Name) { // a copied tag is as old as a pulled one may be
		h.Pulled = false
	}
	if ms, err := strconv.ParseInt(i.Labels[labelSince], 10, 64); err == nil {
		h.Since = time.UnixMilli(ms)
	}
	return h
}

// OpenImage implements runtime.SharedImages.
func (e *Executor) OpenImage(ctx context.Context, image, part string, offset int64, login bool) (runtime.ImagePart, io.ReadCloser, error) {
	no := func(err error) (runtime.ImagePart, io.ReadCloser, error) { return runtime.ImagePart{}, nil, err }
	for _, d := range []string{image, part} {
		if err := digest.Digest(d).Validate(); err != nil {
			return no(fmt.Errorf("digest %q: %w", d, err))
		}
	}
	c, ctx, err := e.conn(ctx)
	if err != nil {
		return no(err)
	}
	held, err := c.ImageService().List(ctx, "target.digest=="+image)
	if err != nil {
		return no(e.unavailable(err))
	}
	if len(held) == 0 {
		return no(fmt.Errorf("%w: %s", runtime.ErrNoImage, image))
	}
	if !login && !slices.ContainsFunc(held, func(i images.Image) bool { return i.Labels[labelLogin] == "" }) {
		return no(runtime.ErrNoLogin)
	}
	top := held[0].Target
	store := c.ContentStore()
	d, err := partOf(ctx, store, top, digest.Digest(part))
	if err != nil {
		return no(e.unavailable(err))
	}
	r, err := store.ReaderAt(ctx, d)
	if errdefs.IsNotFound(err) {
		return no(fmt.Errorf("%w: part %s of %s", runtime.ErrNoImage, part, image))
	}
	if err != nil {
		return no(e.unavailable(err))
	}
	if offset < 0 || offset > r.Size() {
		_ = r.Close() // of a reader
		return no(fmt.Errorf("part %s of %s has %d bytes: offset %d is beyond its end", part, image, r.Size(), offset))
	}
	p := runtime.ImagePart{Size: r.Size()}
	if d.Digest == top.Digest {
		p.MediaType = top.MediaType
	}
	return p, section{io.NewSectionReader(r, offset, r.Size()-offset), r}, nil
}

type section struct {
	io.Reader
	io.Closer
}

// partOf finds a part of the image below top. What else the content store has is no
// part of the image, and not to be read by who may read the image.
func partOf(ctx context.Context, store content.Provider, top ocispec.Descriptor, part digest.Digest) (found ocispec.Descriptor, err error) {
	children := images.ChildrenHandler(store)
	err = images.Walk(ctx, images.HandlerFunc(func(ctx context.Context, d ocispec.Descriptor) ([]ocispec.Descriptor, error) {
		if d.Digest == part {
			found = d
		}
		if found.Digest != "" {
			return nil, images.ErrSkipDesc
		}
		next, err := children(ctx, d)
		if errdefs.IsNotFound(err) {
			return nil, nil // of another platform
		}
		return next, err
	}), top)
	if err == nil && found.Digest == "" {
		err = fmt.Errorf("%w: the image has no part %s", runtime.ErrNoImage, part)
	}
	return found, err
}

var _ runtime.SharedImages = (*Executor)(nil)
