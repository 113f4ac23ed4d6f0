package container

import (
	"context"
	"io"

	"github.com/containerd/containerd/v2/client"
	"github.com/containerd/containerd/v2/core/images"

	"github.com/shoalnet/shoal/internal/runtime"
)

// refusedName is the error of a runtime.NameCheck.
type refusedName struct{ error }

// importChecked stores the content of an archive, and returns its images without giving them their names. It fails if a
// name doesn't pass the runtime.NameCheck.
func (e *Executor) importChecked(
	ctx context.Context, c *client.Client, r io.Reader, opts ...client.ImportOpt,
) ([]images.Image, error) {
	dry, err := client.New("", client.WithDefaultNamespace(e.cfg.Namespace), client.WithServices(
		client.WithImageStore(unwritten{c.ImageService()}), client.WithContentStore(c.ContentStore()),
		client.WithLeasesService(c.LeasesService())))
	if err != nil {
		return nil, err
	}
	imgs, err := dry.Import(ctx, r, opts...)
	if err != nil {
		return nil, err
	}
	if check := runtime.NameCheck(ctx); check != nil {
		for _, img := range imgs {
			if err := check(img.Name); err != nil {
				return nil, refusedName{err}
			}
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
