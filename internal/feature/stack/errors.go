package stack

import (
	"errors"
	"fmt"
	"maps"

	"connectrpc.com/connect"

	"github.com/shoalnet/shoal/internal/api/client"
)

// reworded is an error with another text.
type reworded struct {
	text string
	err  error
}

func (e *reworded) Error() string { return e.text }
func (e *reworded) Unwrap() error { return e.err }

// during adds to an error which change it is about.
func during(ch Change, err error) error {
	if err == nil {
		return nil
	}
	return &reworded{fmt.Sprintf("%s %s %s: %s", ch.Action, ch.Kind, ch.Name, client.Message(err)), err}
}

// joined is errors.Join for errors of which some may come from the managers. client.Message
// would show only the first of those, so the result is one such error with all texts.
func joined(errs ...error) error {
	err := errors.Join(errs...)
	var first *connect.Error
	if !errors.As(err, &first) {
		return err
	}
	out := connect.NewError(first.Code(), err)
	maps.Copy(out.Meta(), first.Meta())
	return out
}

// partialError is the error of a deploy or a removal that has removed services.
type partialError struct{ error }

func (e partialError) Unwrap() error { return e.error }

// partial marks an error if services were removed before it.
func partial(err error, removed int) error {
	if err == nil || removed == 0 {
		return err
	}
	return partialError{err}
}

// IsPartial reports whether [Delete] or [Plan.Deploy] had removed services when it failed.
func IsPartial(err error) bool { return errors.As(err, &partialError{}) }
