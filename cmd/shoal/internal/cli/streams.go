package cli

import (
	"errors"
	"io"
	"os"
	"strings"

	"golang.org/x/term"

	"github.com/shoalnet/shoal/internal/base/printable"
)

// ForPeople returns a writer that escapes control characters other than tabs. It takes each write as one line, so it
// also escapes the newlines inside of it. [Paragraphs] and [Raw] are the ways around that.
func ForPeople(w io.Writer) io.Writer { return lineWriter{w} }

type lineWriter struct{ to io.Writer }

func (w lineWriter) Unwrap() io.Writer { return w.to }

func (w lineWriter) Write(b []byte) (int, error) {
	rest := strings.TrimLeft(string(b), "\n")
	line := strings.TrimRight(rest, "\n")
	if _, err := io.WriteString(w.to, string(b[:len(b)-len(rest)])+printable.Except(line, "\t")+rest[len(line):]); err != nil {
		return 0, err
	}
	return len(b), nil
}

// Paragraphs returns a writer to the stream of w for texts of several lines. It keeps their newlines and tabs.
func Paragraphs(w io.Writer) io.Writer { return paragraphWriter{Raw(w)} }

type paragraphWriter struct{ to io.Writer }

func (w paragraphWriter) Write(b []byte) (int, error) {
	if _, err := io.WriteString(w.to, printable.Except(string(b), "\n\t")); err != nil {
		return 0, err
	}
	return len(b), nil
}

// Raw returns the stream of w itself, for archives and the output of a task's programs.
func Raw(w io.Writer) io.Writer {
	if outer, ok := w.(interface{ Unwrap() io.Writer }); ok {
		return Raw(outer.Unwrap())
	}
	return w
}

// Data returns standard output for text that a script may read, like that of --format. Only a terminal gets it escaped.
func (c *Env) Data() io.Writer {
	if c.OutIsTerminal() {
		return Paragraphs(c.Out)
	}
	return Raw(c.Out)
}

// InIsTerminal reports whether standard input is a terminal.
func (c *Env) InIsTerminal() bool { return terminalOf(c.In) != nil }

// OutIsTerminal reports whether standard output is a terminal.
func (c *Env) OutIsTerminal() bool { return terminalOf(Raw(c.Out)) != nil }

// ErrIsTerminal reports whether standard error is a terminal.
func (c *Env) ErrIsTerminal() bool { return terminalOf(Raw(c.Err)) != nil }

// ErrArchiveAtTerminal is the error of a command that would wait for somebody to type an archive.
var ErrArchiveAtTerminal = errors.New("won't read an archive from a terminal: name a file, or redirect the input")

// terminalOf returns the file of a stream, or nil if that is no terminal.
func terminalOf(stream any) *os.File {
	if f, ok := stream.(*os.File); ok && term.IsTerminal(int(f.Fd())) {
		return f
	}
	return nil
}
