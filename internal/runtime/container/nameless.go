package container

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"sync"
	"time"

	imagesapi "github.com/containerd/containerd/api/services/images/v1"
	"github.com/containerd/containerd/v2/client"
	"github.com/containerd/containerd/v2/core/containers"
	"github.com/containerd/containerd/v2/core/images"
	"github.com/containerd/errdefs"
	"google.golang.org/grpc"

	"github.com/shoalnet/shoal/internal/runtime/imagename"
)

// labelUntagged is "true" on the name that an image got when it lost its last tag.
const labelUntagged = "net.shoal.untagged"

// keepingStore is containerd's list of images, in which an image survives the loss of its tag to another image.
// containerd deletes an image that no name leads to, but services and containers may still need it. Every load, tag,
// pull, commit and import writes its names through this store.
type keepingStore struct {
	images.Store
	containers containers.Store

	mu sync.Mutex // held from reading an image's names until they have changed
}

// connect returns a client of containerd that uses a keepingStore.
func connect(address string, opts ...client.Opt) (*client.Client, error) {
	store := &keepingStore{}
	c, err := client.New(address, append(opts, client.WithServices(client.WithImageStore(store)))...)
	if err != nil {
		return nil, err
	}
	conn, ok := c.Conn().(grpc.ClientConnInterface)
	if !ok {
		_ = c.Close() // nothing was sent
		return nil, fmt.Errorf("its client has a connection of type %T", c.Conn())
	}
	store.Store, store.containers = client.NewImageStoreFromClient(imagesapi.NewImagesClient(conn)), c.ContainerService()
	return c, nil
}

// untagged returns the record that keeps an image without its tag. Its time as an unused image begins now.
func untagged(i images.Image) images.Image {
	labels := map[string]string{}
	maps.Copy(labels, i.Labels)
	labels[labelUntagged], labels[labelUsed] = "true", strconv.FormatInt(time.Now().Unix(), 10)
	i.Name, i.Labels = imagename.Nameless(i.Name, i.Target.Digest.String()), labels
	return i
}

// Create adds a name.
func (s *keepingStore) Create(ctx context.Context, i images.Image) (images.Image, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	i, err := s.Store.Create(ctx, i)
	if err == nil {
		s.retagged(ctx, i)
	}
	return i, err
}

// Update changes a name. If the name then leads to another image, the one before stays.
func (s *keepingStore) Update(ctx context.Context, i images.Image, fields ...string) (images.Image, error) {
	if len(fields) > 0 && !slices.Contains(fields, "target") {
		return s.Store.Update(ctx, i, fields...)
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	old, err := s.Get(ctx, i.Name)
	if err == nil && old.Target.Digest != i.Target.Digest {
		err = s.keep(ctx, old)
	}
	if err != nil {
		return images.Image{}, err
	}
	if i, err = s.Store.Update(ctx, i, fields...); err == nil {
		s.retagged(ctx, i)
	}
	return i, err
}

// Delete removes a name. The containers that were made from it get another name of their image.
func (s *keepingStore) Delete(ctx context.Context, name string, opts ...images.DeleteOpt) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	old, err := s.Get(ctx, name)
	if err != nil {
		return err
	}
	others, err := s.otherNames(ctx, old)
	if err == nil && len(others) > 0 {
		err = s.repoint(ctx, name, others[0].Name)
	}
	if err != nil {
		return err
	}
	return s.Store.Delete(ctx, name, opts...)
}

// keep makes sure that an image has another name than the one that it is about to lose.
func (s *keepingStore) keep(ctx context.Context, old images.Image) error {
	others, err := s.otherNames(ctx, old)
	if err != nil {
		return err
	}
	if len(others) == 0 {
		kept, err := s.Store.Create(ctx, untagged(old))
		if err != nil {
			return fmt.Errorf("keep the image that has the name %s now: %w", Familiar(old.Name), err)
		}
		others = append(others, kept)
	}
	return s.repoint(ctx, old.Name, others[0].Name)
}

// retagged removes the name that has kept an image, now that the image has a tag again. If that fails, the image is
// only listed twice.
func (s *keepingStore) retagged(ctx context.Context, i images.Image) {
	if !imagename.IsTag(i.Name) {
		return
	}
	others, _ := s.otherNames(ctx, i)
	for _, o := range others {
		// A copy that came without a login stays, because more nodes may read it.
		shared := o.Labels[labelLogin] == "" && i.Labels[labelLogin] != ""
		if o.Labels[labelUntagged] != "" && !shared && s.repoint(ctx, o.Name, i.Name) == nil {
			_ = s.Store.Delete(ctx, o.Name)
		}
	}
}

func (s *keepingStore) otherNames(ctx context.Context, i images.Image) ([]images.Image, error) {
	all, err := s.List(ctx, "target.digest=="+i.Target.Digest.String())
	return slices.DeleteFunc(all, func(o images.Image) bool { return o.Name == i.Name }), err
}

// repoint gives containers another name of their image: they refer to it by name alone.
func (s *keepingStore) repoint(ctx context.Context, from, to string) error {
	all, err := s.containers.List(ctx, fmt.Sprintf("image==%q", from))
	if err != nil {
		return err
	}
	for _, c := range all {
		c.Image = to
		if _, err := s.containers.Update(ctx, c, "image"); err != nil && !errdefs.IsNotFound(err) {
			return err
		}
	}
	return nil
}

// imageOf returns the image of a task. A container that is started again has the image that it was made from,
// whatever the name means by now.
func (e *Executor) imageOf(ctx context.Context, c *client.Client, id, image string) (client.Image, error) {
	if id != "" {
		if kept, _ := e.kept(ctx, c, id); kept != nil { // find meets the same errors
			if img, err := kept.Image(ctx); err == nil {
				return img, nil
			}
		}
	}
	return e.find(ctx, c, image)
}
