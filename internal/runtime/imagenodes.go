package runtime

import (
	"context"
	"errors"
	"io"
	"time"
)

// HeldImage is a name of an image that a node has.
type HeldImage struct {
	Name   string // whole
	Digest string
	Since  time.Time // when it was loaded or pulled under this name
	Pulled bool      // from a registry, where the name may mean another image by now
}

// ImageSource says where in the cluster an image is to be had.
type ImageSource struct {
	Digest string // empty: no manager has an image of this name
	Nodes  []string
	Permit []byte // shown to the nodes
	// If no manager has the image: the name of a worker that does, and its digest there.
	Worker, WorkerDigest string
	// Pulled is when a manager last pulled the image under this name; zero if one loaded it.
	Pulled time.Time
	// Loaded is when a manager last loaded it under this name; zero with Pulled, and from a leader that doesn't tell.
	Loaded time.Time
}

// ImagePart is a blob of an image: an index, a manifest, a configuration or a layer.
type ImagePart struct {
	MediaType string // of the image's top only
	Size      int64  // bytes
}

// ErrNoLogin is that a node keeps an image to itself.
var ErrNoLogin = errors.New("it was pulled with a login for its registry, and the task has none: give --with-registry-auth")

// A RefusedError is the answer of a node that would be the same another time.
type RefusedError struct{ Why string }

func (e *RefusedError) Error() string { return e.Why }

// ImageNodes are the other nodes of a cluster, as those that images can be taken from.
type ImageNodes interface {
	// FindImage tells which nodes have an image.
	FindImage(ctx context.Context, image string) (ImageSource, error)
	// ReadImage reads a part of an image from a node, from an offset on.
	ReadImage(ctx context.Context, from ImageSource, node, digest string, offset int64) (ImagePart, io.ReadCloser, error)
}

// SharedImages are Images that nodes exchange.
type SharedImages interface {
	Images
	// UseNodes has tasks' images taken from other nodes, if they have them; nil: no more.
	UseNodes(ImageNodes)
	// HeldImages lists all names.
	HeldImages(ctx context.Context) ([]HeldImage, error)
	// FetchImage takes an image from other nodes, and gives it a name.
	FetchImage(ctx context.Context, name string, from ImageSource, progress func(string)) error
	// OpenImage reads a part of an image of this node, both by digest; ErrNoImage if the
	// image is not here, or has no such part. Only with login may the image be one that
	// was pulled with a login; else ErrNoLogin.
	OpenImage(ctx context.Context, image, part string, offset int64, login bool) (ImagePart, io.ReadCloser, error)
}
