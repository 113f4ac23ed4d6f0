package container

import (
	"context"
	"io"

	"github.com/containerd/containerd/v2/client"
	"github.com/containerd/containerd/v2/core/images"
	"github.com/containerd/errdefs"

	"github.com/shoalnet/shoal/runtime"
)

// refusedName is the error of a runtime.NameCheck.
type refusedName struct{ error }

// importChecked imports an archive. With a runtime.NameCheck, no image gets its name before all names have passed.
func (e *Executor) importChecked(
	ctx context.Context, c *client.Client, r io.Reader, opts ...client.ImportOpt,
) ([]images.Image, error) {
	check := runtime.NameCheck(ctx)
	if check == nil {
		return c.Import(ctx, r, opts...)
	}
	store := c.ImageService()
	dry, err := client.New("", client.WithDefaultNamespace(e.cfg.Namespace), client.WithServices(
		client.WithImageStore(unwritten{store}), client.WithContentStore(c.ContentStore()),
		client.WithLeasesService(c.LeasesService())))
	if err != nil {
		return nil, err
	}
	imgs, err := dry.Import(ctx, r, opts...)
	if err != nil {
		return nil, err
	}
	for _, img := range imgs {
		if err := check(img.Name); err != nil {
			return nil, refusedName{err}
		}
	}
	for i, img := range imgs {
		if imgs[i], err = store.Update(ctx, img, "target", "labels"); errdefs.IsNotFound(err) {
			imgs[i], err = store.Create(ctx, img)
		}
		if err != nil {
			return nil, err
		}
	}
	return imgs, nil
}

// unwritten is a store of images that takes changes, and doesn't make them.
type unwritten struct{ images.Store }

func (unwritten) Create(_ context.Context, img images.Image) (images.Image, error) { return img, nil }

func (unwritten) Update(_ context.Context, img images.Image, _ ...string) (images.Image, error) {
	return img, nil
}
