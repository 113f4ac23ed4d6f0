package runtime

import (
	"context"
	"encoding/json"
	"errors"
	"io"
	"time"
)

// Image is one that a node has.
type Image struct {
	Name    string // as people know it
	Ref     string // whole: host, repository, tag or digest
	Digest  string
	Size    int64 // bytes
	Created time.Time
	InUse   []string // names of tasks
	Damaged bool     // something of it is missing
	Labels  map[string]string
	Parent  string // digest of the image that it was committed from
	Local   bool   // it was loaded, built or tagged under this name, and no registry is known to have it
}

// Images are those of a node.
type Images interface {
	// Health returns what runs containers and its version; an error says, in words
	// for a person, why nothing does.
	Health(ctx context.Context) (string, error)
	// Pull fetches an image for this node; by tells who asked: "user", or "task".
	Pull(ctx context.Context, image, auth, by string, progress func(string)) error
	// Resolve returns an image's reference with the digest that it has now.
	Resolve(ctx context.Context, image, auth string) (string, error)
	Images(ctx context.Context) ([]Image, error)
	// RemoveImage takes one away, by name or digest; ErrNotFound.
	RemoveImage(ctx context.Context, ref string, force bool) ([]string, error)
	// PruneImages removes those that no task uses: all of them, or those without a
	// tag; only what was not used for so long; onlyTasks, what only tasks asked for, or has lost
	// its tag to another image. It leaves those that are [Spared].
	PruneImages(ctx context.Context, all bool, unused time.Duration, onlyTasks bool) (gone []string, bytes int64, err error)
	InspectImage(ctx context.Context, ref string) (Image, json.RawMessage, error)
	Load(ctx context.Context, r io.Reader, name string) ([]string, error)
	Save(ctx context.Context, refs []string, w io.Writer) error
	// VolumesInUse are the names of volumes in tasks, with these tasks' names.
	VolumesInUse(ctx context.Context) (map[string][]string, error)
}

// ResolvedImage is the image that a name means now.
type ResolvedImage struct {
	Ref string // with the digest
	// Pulled and RegistryError are set if the registry gave no digest, and Ref is what it gave for an earlier pull.
	Pulled        time.Time
	RegistryError error
	// Loaded is true if Ref is an image that was loaded or built. RegistryError is then set only if the registry was
	// reached, and has timed out or failed.
	Loaded bool
}

// ImageResolver also tells whether a digest may be out of date. [Images] may have it.
type ImageResolver interface {
	ResolveImage(ctx context.Context, image, auth string) (ResolvedImage, error)
}

// ImageDater tells how old a registry's images are. [Images] may have it.
type ImageDater interface {
	// ImageBuilt returns when an image with a digest was built, or the zero time if the image doesn't tell.
	ImageBuilt(ctx context.Context, image, auth string) (time.Time, error)
}

// ImageTagger gives images further names. [Images] may have it.
type ImageTagger interface {
	// TagImage names an image so, besides. Another image that has the name loses it, and stays without a tag.
	TagImage(ctx context.Context, ref, name string) error
}

// LayerProgress tells how far a layer is on its way.
type LayerProgress struct {
	Digest string
	// State has Docker's words, which its clients show: Pulling fs layer, Downloading,
	// Download complete, Extracting, Pull complete, Already exists; Preparing, Pushing, Pushed,
	// Layer already exists.
	State          string
	Current, Total int64 // bytes; 0: not known
}

// LayerPuller is a Pull that also tells of each layer. [Images] may have it.
type LayerPuller interface {
	PullLayers(ctx context.Context, image, auth, by string, progress func(string), layer func(LayerProgress)) error
}

// ImagePusher sends images to their registries. [Images] may have it.
type ImagePusher interface {
	// PushImage returns the digest and the size of the manifest that was pushed.
	PushImage(ctx context.Context, image, auth string, layer func(LayerProgress)) (digest string, size int64, err error)
}

// ErrLoginRefused is a registry's answer to a wrong login.
var ErrLoginRefused = errors.New("401 Unauthorized: check the user and the password")

// LoginChecker tries logins at registries. [Images] may have it.
type LoginChecker interface {
	// CheckLogin returns ErrLoginRefused if the registry refuses the login, which names that registry.
	CheckLogin(ctx context.Context, auth string) error
}
