package container

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"strings"
	"sync"
	"time"

	"github.com/containerd/errdefs"

	"github.com/shoalnet/shoal/internal/runtime"
)

// Bounds on asking a registry for a digest.
const (
	resolveTime = 10 * time.Second
	// reachTime is how long a registry may take to accept a connection, if the cluster has an image of that name. A
	// cluster without a way to the registry would otherwise wait resolveTime for each image.
	reachTime = 2 * time.Second
	// silentTime is how long a registry that timed out has only reachTime for its first answer, too.
	silentTime = 5 * time.Second
)

// Resolve returns the image with the digest that its registry now has for it or, if the
// registry does not know it, the managers, or else this node.
func (e *Executor) Resolve(ctx context.Context, image, auth string) (string, error) {
	found, err := e.ResolveImage(ctx, image, auth)
	return found.Ref, err
}

// ResolveImage is Resolve, and implements runtime.ImageResolver.
func (e *Executor) ResolveImage(ctx context.Context, image, auth string) (runtime.ResolvedImage, error) {
	var none runtime.ResolvedImage
	name, err := Normalize(image)
	if err != nil {
		return none, err
	}
	if _, ok := digestOf(name); ok {
		return runtime.ResolvedImage{Ref: image}, nil
	}
	c, cctx, err := e.conn(ctx)
	if err != nil {
		return none, err
	}
	here, err := c.GetImage(cctx, name)
	if err != nil && !errdefs.IsNotFound(err) {
		return none, e.unavailable(err)
	}
	// The latest copy of the managers, of which this node may be one.
	_, held := e.onNodes(ctx, image)
	if held.Digest == "" && err == nil {
		own := heldImage(here.Metadata())
		if held.Digest = own.Digest; own.Pulled {
			held.Pulled = own.Since
		}
	}
	return e.resolve(ctx, image, name, auth, held)
}

// resolve asks the registry for the digest of an image, whose whole name is name. Without an answer, it returns the
// cluster's copy.
func (e *Executor) resolve(ctx context.Context, image, name, auth string, held runtime.ImageSource) (runtime.ResolvedImage, error) {
	var none runtime.ResolvedImage
	host, _, _ := strings.Cut(name, "/")
	ctx, cancel := context.WithTimeout(ctx, resolveTime)
	defer cancel()
	ctx, giveUp := context.WithCancelCause(ctx)
	defer giveUp(nil)
	got := &transfer{}
	if held.Digest != "" {
		got.reachTime = reachTime
		if e.silent.has(host) {
			defer time.AfterFunc(reachTime, func() {
				if !got.answered.Load() {
					giveUp(context.DeadlineExceeded)
				}
			}).Stop()
		}
	}
	res, err := e.resolver(ctx, name, auth, got)
	if err != nil {
		return none, err
	}
	_, desc, err := res.Resolve(ctx, name)
	if err == nil {
		return runtime.ResolvedImage{Ref: name + "@" + desc.Digest.String()}, nil
	}
	if err = got.reason(err); errors.Is(context.Cause(ctx), context.DeadlineExceeded) {
		if err = context.DeadlineExceeded; !got.answered.Load() {
			e.silent.add(host)
		}
	}
	err = fmt.Errorf("%s: %w", unresolved, err)
	troubled := got.reached.Load() && passing(err) // the registry exists, and may have another image
	err = explainPull(image, err)
	found := runtime.ResolvedImage{Ref: name + "@" + held.Digest, Pulled: held.Pulled, Loaded: held.Pulled.IsZero()}
	switch {
	case held.Digest != "":
		if !found.Loaded || troubled {
			found.RegistryError = err
		}
		return found, nil
	case held.Worker != "":
		return none, fmt.Errorf("%w; no manager has the image either, but node %s, a worker, does: to use its image, write %s@%s",
			err, held.Worker, shown(name), held.WorkerDigest)
	}
	return none, err
}

// silentRegistries are those that didn't answer at all a moment ago. The images of a stack would each wait for them.
type silentRegistries struct {
	mu    sync.Mutex
	since map[string]time.Time // by host
}

func (s *silentRegistries) has(host string) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return time.Since(s.since[host]) < silentTime
}

func (s *silentRegistries) add(host string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.since == nil {
		s.since = map[string]time.Time{}
	}
	maps.DeleteFunc(s.since, func(_ string, at time.Time) bool { return time.Since(at) >= silentTime })
	s.since[host] = time.Now()
}
