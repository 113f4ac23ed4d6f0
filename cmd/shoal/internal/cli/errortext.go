package cli

import (
	"errors"
	"strings"

	"connectrpc.com/connect"

	"github.com/shoalnet/shoal/internal/api/client"
	"github.com/shoalnet/shoal/internal/base/printable"
)

// unknownCallHint follows the error of an agent that lacks a call.
const unknownCallHint = ": the node may run an older version of Shoal than this command: " +
	"compare them with 'shoal version' and 'shoal node ls -o wide'"

// errorText returns the message of an error for people. A new line begins only before or after an error that it wraps,
// as with errors.Join, so that a text which the message quotes begins none. The parts of an agent's error aren't known:
// its further lines are indented.
func errorText(err error) string {
	text := client.Message(err)
	if coded, ok := errors.AsType[*connect.Error](err); ok {
		if coded.Code() == connect.CodeUnimplemented {
			text += unknownCallHint
		}
		err = coded.Unwrap()
		if _, joined := err.(interface{ Unwrap() []error }); !joined {
			return printable.Indented(text)
		}
	}
	var b strings.Builder
	for _, part := range partsOf(err) {
		before, after, found := strings.Cut(text, client.Message(part))
		if found {
			b.WriteString(between(before) + errorText(part))
			text = after
		}
	}
	if b.Len() == 0 {
		return printable.Line(text)
	}
	return b.String() + between(text)
}

// between escapes the text between two errors, except for a newline at either end.
func between(text string) string {
	rest := strings.TrimPrefix(text, "\n")
	inner := strings.TrimSuffix(rest, "\n")
	return text[:len(text)-len(rest)] + printable.Line(inner) + rest[len(inner):]
}

func partsOf(err error) []error {
	switch e := err.(type) { //nolint:errorlint // errorText walks the tree itself
	case failures:
		return e
	case interface{ Unwrap() []error }:
		return e.Unwrap()
	}
	if inner := errors.Unwrap(err); inner != nil {
		return []error{inner}
	}
	return nil
}
