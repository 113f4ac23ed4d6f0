package runtime

import "context"

// ImageParts is an Images that tells which parts of images it has.
type ImageParts interface {
	// ImageParts returns those of some parts that are there, by the digest that was asked for.
	ImageParts(ctx context.Context, digests []string) (map[string]StoredPart, error)
	// ImageDigests returns the digest of the image of a name, and that of its configuration if it has only one. Both are
	// empty if there is no such image.
	ImageDigests(ctx context.Context, image string) (whole, config string, _ error)
}

// StoredPart is a layer, or another part of an image.
type StoredPart struct {
	Digest     string
	Size       int64
	Compressed bool // it is the compressed form of what was asked for
}
