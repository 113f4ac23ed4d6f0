package onnode

import (
	"context"

	"github.com/shoalnet/shoal/internal/runtime"
)

// Platforms returns the function by which a store looks up the platforms of an image, or nil if it has none.
func Platforms(store runtime.Images) func(ctx context.Context, image, auth string) ([]string, error) {
	s, ok := store.(interface {
		ImagePlatforms(ctx context.Context, image, auth string) ([]string, error)
	})
	if !ok {
		return nil
	}
	return s.ImagePlatforms
}
