package container

import (
	"context"
	"slices"
	"sync"

	"github.com/containerd/containerd/v2/client"
	"github.com/containerd/containerd/v2/core/images"
	"github.com/opencontainers/go-digest"
	"github.com/opencontainers/image-spec/identity"
	ocispec "github.com/opencontainers/image-spec/specs-go/v1"

	"github.com/shoalnet/shoal/internal/runtime"
)

// layers follow those of an image that is pulled, for who wants to hear of each.
type layers struct {
	e    *Executor
	c    *client.Client
	got  *transfer
	told func(runtime.LayerProgress)

	mu     sync.Mutex
	config ocispec.Descriptor
	all    []pulledLayer
}

type pulledLayer struct {
	ocispec.Descriptor
	said  runtime.LayerProgress
	chain string // names its snapshot; empty: not known yet
}

func (e *Executor) follow(c *client.Client, got *transfer, told func(runtime.LayerProgress)) *layers {
	return &layers{e: e, c: c, got: got, told: told}
}

// Handle implements images.Handler: it hears of each part of the image before that is fetched.
func (l *layers) Handle(ctx context.Context, d ocispec.Descriptor) ([]ocispec.Descriptor, error) {
	if l.told == nil {
		return nil, nil
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	switch {
	case images.IsConfigType(d.MediaType):
		l.config = d
	case images.IsManifestType(d.MediaType):
	case images.IsLayerType(d.MediaType) && !slices.ContainsFunc(l.all, func(o pulledLayer) bool { return o.Digest == d.Digest }):
		x := pulledLayer{Descriptor: d}
		state := "Pulling fs layer"
		if _, err := l.c.ContentStore().Info(ctx, d.Digest); err == nil {
			state = "Already exists"
		}
		l.say(&x, runtime.LayerProgress{State: state})
		l.all = append(l.all, x)
	}
	return nil, nil
}

// say tells of a layer what was not told before. l.mu is held.
func (l *layers) say(x *pulledLayer, p runtime.LayerProgress) {
	if p.Digest = x.Digest.String(); p != x.said {
		x.said = p
		l.told(p)
	}
}

// tell tells how far each layer is.
func (l *layers) tell(ctx context.Context) {
	if l.told == nil {
		return
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	l.name(ctx)
	extracting := false // one at a time, in their order
	for i := range l.all {
		x := &l.all[i]
		if s := x.said.State; s == "Pull complete" || s == "Already exists" {
			continue
		}
		if x.chain != "" {
			if _, err := l.c.SnapshotService(l.e.cfg.Snapshotter).Stat(ctx, x.chain); err == nil {
				l.say(x, runtime.LayerProgress{State: "Pull complete"})
				continue
			}
		}
		switch have := l.got.of(x.Digest); {
		case have == 0:
		case have < x.Size:
			l.say(x, runtime.LayerProgress{State: "Downloading", Current: have, Total: x.Size})
		case extracting || x.chain == "":
			l.say(x, runtime.LayerProgress{State: "Download complete"})
		default:
			extracting = true
			l.say(x, runtime.LayerProgress{State: "Extracting", Current: x.Size, Total: x.Size})
		}
	}
}

// name finds the layers' snapshots, once the image's configuration is here. l.mu is held.
func (l *layers) name(ctx context.Context) {
	if len(l.all) == 0 || l.all[0].chain != "" || l.config.Digest == "" {
		return
	}
	if _, err := l.c.ContentStore().Info(ctx, l.config.Digest); err != nil {
		return
	}
	diffs, err := images.RootFS(ctx, l.c.ContentStore(), l.config)
	if err != nil || len(diffs) != len(l.all) {
		return
	}
	for i, id := range identity.ChainIDs(slices.Clone(diffs)) {
		l.all[i].chain = id.String()
	}
}

// of is how many bytes there are of a part of an image.
func (t *transfer) of(d digest.Digest) int64 {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.parts[d.String()].have
}
