package runtime

import "context"

type namesKey struct{}

// CheckNames returns a context with which [Images.Load] loads nothing unless check accepts all names in the archive.
func CheckNames(ctx context.Context, check func(name string) error) context.Context {
	return context.WithValue(ctx, namesKey{}, check)
}

// NameCheck returns the function of CheckNames, or nil.
func NameCheck(ctx context.Context) func(name string) error {
	check, _ := ctx.Value(namesKey{}).(func(string) error)
	return check
}

type sparedKey struct{}

// SpareImages returns a context with which [Images.PruneImages] leaves the images that spare reports. spare gets only
// the images that would be removed otherwise.
func SpareImages(ctx context.Context, spare func(Image) bool) context.Context {
	return context.WithValue(ctx, sparedKey{}, spare)
}

// Spared reports whether the function of SpareImages keeps an image.
func Spared(ctx context.Context, i Image) bool {
	spare, _ := ctx.Value(sparedKey{}).(func(Image) bool)
	return spare != nil && spare(i)
}
