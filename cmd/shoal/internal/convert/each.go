// Package convert converts the elements of slices.
package convert

// EachOrError converts each element, and stops at the first error. An empty result is not nil, so JSON shows it as [].
func EachOrError[A, B any](in []A, fn func(A) (B, error)) ([]B, error) {
	out := make([]B, 0, len(in))
	for _, a := range in {
		b, err := fn(a)
		if err != nil {
			return nil, err
		}
		out = append(out, b)
	}
	return out, nil
}

// Each converts each element. An empty result is nil.
func Each[A, B any](in []A, fn func(A) B) []B {
	var out []B
	for _, a := range in {
		out = append(out, fn(a))
	}
	return out
}
