package sim

import (
	"bytes"
	"context"
	"errors"
	"io"
	"strings"
	"time"

	"github.com/shoalnet/shoal/internal/runtime"
	"github.com/shoalnet/shoal/internal/testkit/imagefile"
)

// This file gets images from the registry and from other nodes. An image travels as one part, its archive.

func (s *images) UseNodes(n runtime.ImageNodes) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.nodes = n
}

func (s *images) cluster() runtime.ImageNodes {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.nodes
}

// source returns the nodes that have an image, or none if the managers don't say.
func (s *images) source(ctx context.Context, ref string) (from runtime.ImageSource) {
	if nodes := s.cluster(); nodes != nil {
		from, _ = nodes.FindImage(ctx, ref)
	}
	return from
}

func (s *images) Resolve(ctx context.Context, ref, auth string) (string, error) {
	found, err := s.ResolveImage(ctx, ref, auth)
	return found.Ref, err
}

func (s *images) ResolveImage(ctx context.Context, ref, _ string) (runtime.ResolvedImage, error) {
	if strings.Contains(ref, "@") {
		return runtime.ResolvedImage{Ref: ref}, nil
	}
	image, err := s.registry.get(ref)
	if err == nil {
		return runtime.ResolvedImage{Ref: fullName(ref) + "@" + digestOf(image)}, nil
	}
	if from := s.source(ctx, ref); from.Digest != "" {
		return runtime.ResolvedImage{Ref: fullName(ref) + "@" + from.Digest, Loaded: true}, nil
	}
	if h, err := s.find(ref); err == nil {
		return runtime.ResolvedImage{Ref: h.Name + "@" + h.Digest, Loaded: true}, nil
	}
	return runtime.ResolvedImage{}, err
}

func (s *images) Pull(ctx context.Context, ref, _, by string, _ func(string)) error {
	image, err := s.registry.get(ref)
	pulled := err == nil
	if err != nil && by == "task" {
		if from := s.source(ctx, ref); len(from.Nodes) > 0 {
			image, err = s.read(ctx, from)
		}
	}
	if err == nil {
		s.add(held{HeldImage: runtime.HeldImage{Name: ref, Pulled: pulled}, Image: image, by: by})
	}
	return err
}

func (s *images) FetchImage(ctx context.Context, name string, from runtime.ImageSource, _ func(string)) error {
	image, err := s.read(ctx, from)
	if err == nil {
		s.put(name, image, "load")
	}
	return err
}

func (s *images) read(ctx context.Context, from runtime.ImageSource) (image imagefile.Image, err error) {
	nodes := s.cluster()
	err = errors.New("no other node has the image")
	for i := 0; nodes != nil && i < len(from.Nodes) && err != nil; i++ {
		var r io.ReadCloser
		if _, r, err = nodes.ReadImage(ctx, from, from.Nodes[i], from.Digest, 0); err == nil {
			_, image, err = readArchive(r)
			r.Close()
		}
	}
	return image, err
}

func (s *images) OpenImage(ctx context.Context, digest, _ string, offset int64, _ bool) (runtime.ImagePart, io.ReadCloser, error) {
	var b bytes.Buffer
	err := s.Save(ctx, []string{digest}, &b)
	part := runtime.ImagePart{Size: int64(b.Len())}
	b.Next(int(offset))
	return part, io.NopCloser(&b), err
}

func (s *images) HeldImages(context.Context) (out []runtime.HeldImage, _ error) {
	for _, h := range s.all() {
		out = append(out, h.HeldImage)
	}
	return out, nil
}

func (s *images) ImageBuilt(_ context.Context, ref, _ string) (time.Time, error) {
	if _, err := s.registry.get(ref); err != nil {
		return time.Time{}, err
	}
	_, digest, _ := strings.Cut(ref, "@")
	built, _ := s.registry.built.Load(digest)
	at, _ := built.(time.Time)
	return at, nil
}
