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
