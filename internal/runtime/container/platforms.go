package container

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"slices"

	"github.com/containerd/containerd/v2/core/images"
	"github.com/containerd/platforms"
	"github.com/opencontainers/go-digest"
	ocispec "github.com/opencontainers/image-spec/specs-go/v1"
)

// Bounds on what an image's maker can have the managers store.
const (
	maxPlatforms    = 64
	maxPlatformName = 64 // bytes
)

// anyPlatform stands for an image that doesn't name its platform.
var anyPlatform = []string{"/"}

// partOpener opens a part of an image. Of the image's index or manifest, only the digest is known.
type partOpener func(ocispec.Descriptor) (io.ReadCloser, error)

// ImagePlatforms returns the platforms of an image with a digest, as OS/ARCHITECTURE. It reads this node's copy, another
// node's, or the registry's, and stores nothing.
func (e *Executor) ImagePlatforms(ctx context.Context, image, auth string) ([]string, error) {
	name, err := Normalize(image)
	if err != nil {
		return nil, err
	}
	top, ok := digestOf(name)
	if !ok {
		return nil, fmt.Errorf("image %s has no digest", image)
	}
	found, err := platformsOf(top, func(d ocispec.Descriptor) (io.ReadCloser, error) {
		_, r, err := e.OpenImage(ctx, top.String(), d.Digest.String(), 0, true)
		return r, err
	})
	if err == nil {
		return found, nil
	}
	if nodes, from := e.onNodes(ctx, image); len(from.Nodes) > 0 {
		lent := newLoan(nodes, from, &transfer{}, brief)
		found, err = platformsOf(top, func(d ocispec.Descriptor) (io.ReadCloser, error) {
			_, r, _, err := lent.open(ctx, d.Digest, 0)
			return r, err
		})
	}
	if err == nil {
		return found, nil
	}
	return e.platformsAtRegistry(ctx, name, auth)
}

func (e *Executor) platformsAtRegistry(ctx context.Context, name, auth string) ([]string, error) {
	top, open, err := e.atRegistry(ctx, name, auth)
	if err != nil {
		return nil, err
	}
	return platformsOf(top.Digest, open)
}

// atRegistry returns the index or manifest of a registry's image, and the way to its parts.
func (e *Executor) atRegistry(ctx context.Context, name, auth string) (top ocispec.Descriptor, _ partOpener, _ error) {
	res, err := e.resolver(ctx, name, auth, &transfer{})
	if err != nil {
		return top, nil, err
	}
	if _, top, err = res.Resolve(ctx, name); err != nil {
		return top, nil, err
	}
	fetcher, err := res.Fetcher(ctx, name)
	return top, func(d ocispec.Descriptor) (io.ReadCloser, error) {
		if d.Digest == top.Digest {
			d = top
		}
		return fetcher.Fetch(ctx, d)
	}, err
}

// platformsOf reads them from an image's index, or else from its configuration.
func platformsOf(top digest.Digest, open partOpener) ([]string, error) {
	var root struct {
		Manifests []ocispec.Descriptor
		Config    ocispec.Descriptor
	}
	if err := readPart(ocispec.Descriptor{Digest: top}, open, &root); err != nil {
		return nil, err
	}
	if len(root.Manifests) == 0 {
		if !images.IsConfigType(root.Config.MediaType) {
			return anyPlatform, nil
		}
		root.Manifests = []ocispec.Descriptor{{Platform: &ocispec.Platform{}}}
		if err := readPart(root.Config, open, root.Manifests[0].Platform); err != nil {
			return nil, err
		}
	}
	var names []string
	for _, m := range root.Manifests {
		if m.Platform == nil || m.Platform.OS == "" || m.Platform.Architecture == "" {
			return anyPlatform, nil
		}
		p := platforms.Normalize(*m.Platform)
		name := p.OS + "/" + p.Architecture
		if p.OS != "unknown" && len(name) <= maxPlatformName { // BuildKit lists attestations as unknown/unknown
			names = append(names, name)
		}
	}
	slices.Sort(names)
	names = slices.Compact(names)
	if len(names) == 0 || len(names) > maxPlatforms {
		return anyPlatform, nil
	}
	return names, nil
}

// readPart decodes a part's JSON, if that has its digest.
func readPart(d ocispec.Descriptor, open partOpener, to any) error {
	if err := d.Digest.Validate(); err != nil {
		return err
	}
	r, err := open(d)
	if err != nil {
		return err
	}
	b, err := io.ReadAll(io.LimitReader(r, maxTop))
	if err := errors.Join(err, r.Close()); err != nil {
		return err
	}
	if d.Digest.Algorithm().FromBytes(b) != d.Digest {
		return fmt.Errorf("part %s is damaged or too large", d.Digest)
	}
	return json.Unmarshal(b, to)
}
