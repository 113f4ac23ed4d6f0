package container

import (
	"context"
	"fmt"

	"github.com/containerd/errdefs"

	"github.com/shoalnet/shoal/internal/runtime"
)

// TagImage implements runtime.ImageTagger.
func (e *Executor) TagImage(ctx context.Context, ref, name string) error {
	to, err := Normalize(name)
	if err != nil {
		return err
	}
	c, ctx, err := e.conn(ctx)
	if err != nil {
		return err
	}
	img, err := e.find(ctx, c, ref)
	if errdefs.IsNotFound(err) {
		return fmt.Errorf("%w: %s", runtime.ErrNoImage, ref)
	}
	if err != nil {
		return e.unavailable(err)
	}
	i := img.Metadata()
	if i.Name == to {
		return nil
	}
	if parent := i.Labels[labelParent]; to == untagged(i).Name {
		i = untagged(i)
	} else if i.Name, i.Labels = to, e.imageLabels("tag", i.Labels[labelLogin] != ""); parent != "" {
		i.Labels[labelParent] = parent
	}
	_, err = c.ImageService().Create(ctx, i)
	if errdefs.IsAlreadyExists(err) {
		_, err = c.ImageService().Update(ctx, i)
	}
	return e.unavailable(err)
}

var _ runtime.ImageTagger = (*Executor)(nil)
