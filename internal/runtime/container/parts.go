package container

import (
	"context"
	"fmt"

	"github.com/containerd/containerd/v2/core/content"
	"github.com/containerd/containerd/v2/core/images"
	"github.com/containerd/containerd/v2/pkg/labels"
	"github.com/containerd/errdefs"
	"github.com/opencontainers/go-digest"

	"github.com/shoalnet/shoal/internal/runtime"
)

// ImageParts implements runtime.ImageParts.
func (e *Executor) ImageParts(ctx context.Context, digests []string) (map[string]runtime.StoredPart, error) {
	c, ctx, err := e.conn(ctx)
	if err != nil {
		return nil, err
	}
	store, out := c.ContentStore(), map[string]runtime.StoredPart{}
	var twins []string
	for _, d := range digests {
		if err := digest.Digest(d).Validate(); err != nil {
			return nil, fmt.Errorf("digest %.80q: %w", d, err)
		}
		switch info, err := store.Info(ctx, digest.Digest(d)); {
		case err == nil:
			out[d] = runtime.StoredPart{Digest: d, Size: info.Size}
		case errdefs.IsNotFound(err):
			twins = append(twins, fmt.Sprintf("labels.%q==%s", labels.LabelUncompressed, d))
		default:
			return nil, e.unavailable(err)
		}
	}
	if len(twins) == 0 {
		return out, nil
	}
	return out, e.unavailable(store.Walk(ctx, func(info content.Info) error {
		out[info.Labels[labels.LabelUncompressed]] = runtime.StoredPart{Digest: info.Digest.String(), Size: info.Size, Compressed: true}
		return nil
	}, twins...))
}

// ImageDigests implements runtime.ImageParts.
func (e *Executor) ImageDigests(ctx context.Context, image string) (whole, config string, _ error) {
	c, ctx, err := e.conn(ctx)
	if err != nil {
		return "", "", err
	}
	img, err := e.find(ctx, c, image)
	if errdefs.IsNotFound(err) {
		return "", "", nil
	} else if err != nil {
		return "", "", err
	}
	top := img.Target()
	if !images.IsManifestType(top.MediaType) || checkParts(ctx, c.ContentStore(), image, top) != nil {
		return top.Digest.String(), "", nil //nolint:nilerr // a load repairs an image that lacks parts
	}
	d, err := img.Config(ctx)
	return top.Digest.String(), d.Digest.String(), err
}
