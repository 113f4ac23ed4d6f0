package cli

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"slices"

	"connectrpc.com/connect"
	"github.com/spf13/cobra"

	"github.com/shoalnet/shoal/internal/api/client"
	"github.com/shoalnet/shoal/internal/api/rpc"
)

// errorsVar chooses how errors are written: "json" for programs, or else for people.
const errorsVar = "SHOAL_ERRORS"

// What an error says of the change that a command asked for.
const (
	changeNone    = "none"    // it was not made
	changePending = "pending" // it was made, or a part of it, and is not complete
	changeUnknown = "unknown" // it may or may not have been made
)

// PendingError is the error of a change that was made, and isn't complete in time.
type PendingError struct{ Err error }

func (e PendingError) Error() string { return e.Err.Error() }

func (e PendingError) Unwrap() error { return e.Err }

// Pending returns a PendingError, formatted as by fmt.Errorf.
func Pending(format string, args ...any) error { return PendingError{fmt.Errorf(format, args...)} }

// AfterChanges returns err as a PendingError if an earlier step of the command has changed something.
func AfterChanges(ctx context.Context, err error) error {
	if rpc.HadEffect(ctx) {
		return PendingError{err}
	}
	return err
}

// changeOf returns what an error says of the change.
func changeOf(err error) string {
	var p PendingError
	switch {
	case client.IsUnknownOutcome(err):
		return changeUnknown
	case errors.As(err, &p):
		return changePending
	}
	return changeNone
}

// WriteError writes the error that ends the program.
func WriteError(w io.Writer, err error) {
	text := client.Message(err)
	if os.Getenv(errorsVar) != "json" {
		fmt.Fprintln(Paragraphs(w), "shoal:", errorText(err))
		return
	}
	if f, ok := errors.AsType[failures](err); ok {
		err = errors.Join(append(slices.Clip(f), err)...)
	}
	line, err := json.Marshal(map[string]string{"error": text, "code": connect.CodeOf(err).String(), "change": changeOf(err)})
	if err != nil { // not of three strings
		line = []byte(err.Error())
	}
	fmt.Fprintln(w, string(line))
}

// ExitError ends the process with a status and, unless Err is nil, a line.
type ExitError struct {
	Code int
	Err  error // nil: the line was printed already, or is not ours
}

func (e *ExitError) Error() string {
	if e.Err == nil {
		return fmt.Sprintf("exit status %d", e.Code)
	}
	return e.Err.Error()
}

func (e *ExitError) Unwrap() error { return e.Err }

// UsageError returns the error for a mistake on the command line, which points to the help.
func UsageError(cmd *cobra.Command, err error) error {
	return &ExitError{Code: 2, Err: fmt.Errorf("%w\nsee '%s --help'", err, cmd.CommandPath())}
}

// UntilStopped returns err, or nil if the user has ended the command.
func UntilStopped(ctx context.Context, err error) error {
	if ctx.Err() != nil {
		return nil
	}
	return err
}

// ErrNoChange is the error of an update without flags.
var ErrNoChange = errors.New("nothing to change: give at least one flag, see --help")
