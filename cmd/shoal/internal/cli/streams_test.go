package cli

import (
	"errors"
	"fmt"
	"strings"
	"testing"

	"connectrpc.com/connect"
)

func TestOutputForPeople(t *testing.T) {
	const text = "a\x1b\nb"
	for want, write := range map[string]func(*Env){
		"\nnote: a\\x1b\\nb\n":         func(c *Env) { fmt.Fprintf(c.Out, "\nnote: %s\n", text) },
		"a\\x1b\nb":                    func(c *Env) { fmt.Fprint(Paragraphs(c.Out), text) },
		text + text:                    func(c *Env) { fmt.Fprint(Raw(c.Out), text); fmt.Fprint(c.Data(), text) },
		"a\\x1b\\nb  c\\td\n":          func(c *Env) { c.Table([][]string{{text, "c\td"}}) },
		"[\n  \"\\u009b\\u001b\"\n]\n": func(c *Env) { _ = c.JSON([]string{"\u009b\x1b"}) },
	} {
		var out strings.Builder
		write(&Env{Out: ForPeople(&out)})
		if out.String() != want {
			t.Errorf("got %q, want %q", out.String(), want)
		}
	}
}

func TestQuotedTextBeginsNoLineOfAnError(t *testing.T) {
	quoting := errors.New("a\nforged\x1b")
	for want, err := range map[string]error{
		`a\nforged\x1b`:                        quoting,
		`file b\nc: a\nforged\x1b` + "\nsee":   fmt.Errorf("file %s: %w\nsee", "b\nc", quoting),
		"first\n" + `a\nforged\x1b`:            PendingError{errors.Join(errors.New("first"), quoting)},
		"a\n  forged\\x1b\n" + `a\nforged\x1b`: AllErrors([]error{connect.NewError(connect.CodeUnknown, quoting), quoting}),
	} {
		var out strings.Builder
		WriteError(ForPeople(&out), err)
		if got := out.String(); got != "shoal: "+want+"\n" {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}
