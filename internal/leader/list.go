package leader

import (
	"github.com/shoalnet/shoal/internal/state"
)

// Pick lists all objects, or those that refs name.
func Pick[T any](refs []string, all func() []T, one func(string) (T, error)) ([]T, error) {
	if len(refs) == 0 {
		return all(), nil
	}
	var out []T
	for _, ref := range refs {
		v, err := one(ref)
		if err != nil {
			return nil, err
		}
		out = append(out, v)
	}
	return out, nil
}

// A Lister makes the answer to a request for a list, for the list's own call and for Watch.
type Lister[Q, A any] func(*state.State, *Q) (*A, error)

// ReadList answers a list's own call.
func ReadList[Q, A any](h *Host, req *Q, list Lister[Q, A]) (*A, error) {
	var out *A
	err := h.Answer(func(st *state.State) (err error) {
		out, err = list(st, req)
		return err
	})
	return out, err
}
