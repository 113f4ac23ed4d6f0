package cause

import (
	"errors"
	"fmt"

	"github.com/shoalnet/shoal/spec"
)

// caused is an error with a cause.
type caused struct {
	error
	cause spec.Cause
}

func (e *caused) Unwrap() error { return e.error }

// Wrap gives an error a cause, and keeps its text. It returns nil for nil.
func Wrap(c spec.Cause, err error) error {
	if err == nil {
		return nil
	}
	return &caused{err, c}
}

// Errorf returns an error whose cause has a code and no arguments.
func Errorf(code, format string, args ...any) error {
	return Wrap(spec.Cause{Code: code}, fmt.Errorf(format, args...))
}

// In returns the cause that an error of this process was given, or the zero cause.
func In(err error) spec.Cause {
	if e, ok := errors.AsType[*caused](err); ok {
		return e.cause
	}
	return spec.Cause{}
}

// Failure returns the cause of a task that err has ended. Its message is the error's text.
func Failure(err error) spec.Cause { return With(In(err), Detail, err.Error()) }
