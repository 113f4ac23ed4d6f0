package cli

import (
	"bufio"
	"context"
	"fmt"
	"os"
	"strings"
	"time"

	"golang.org/x/term"

	"github.com/shoalnet/shoal/internal/base/printable"
)

// Progress shows on a terminal that something goes on, until the returned function is called.
func (c *Env) Progress(what string) func() {
	if !c.ErrIsTerminal() {
		return func() {}
	}
	ctx, cancel := context.WithCancel(context.Background())
	done := make(chan struct{})
	go func() {
		defer close(done)
		start := time.Now()
		for {
			c.Overwrite(fmt.Sprintf("%s (%s) ", what, time.Since(start).Round(time.Second)))
			select {
			case <-ctx.Done():
				c.Overwrite("")
				return
			case <-time.After(time.Second):
			}
		}
	}()
	return func() {
		cancel()
		<-done
	}
}

// Overwrite replaces the last line of standard error, which must be a terminal.
func (c *Env) Overwrite(line string) {
	fmt.Fprint(Raw(c.Err), "\r\033[K")
	fmt.Fprint(c.Err, line)
}

// StandardWidth is the length of a line where no terminal says otherwise.
const StandardWidth = 80

// Width returns the width of the output, and whether it is a terminal.
func (c *Env) Width() (columns int, terminal bool) {
	f := terminalOf(Raw(c.Out))
	if f == nil {
		return StandardWidth, false
	}
	if w, _, err := term.GetSize(int(f.Fd())); err == nil && w > 0 {
		return w, true
	}
	return StandardWidth, true
}

// Confirm asks a question at the terminal. The answer is no if nobody can see it, or type an answer.
func (c *Env) Confirm(question string) bool {
	if !c.InIsTerminal() || !c.ErrIsTerminal() {
		return false
	}
	fmt.Fprintf(Paragraphs(c.Err), "%s [y/N] ", question)
	line, _ := bufio.NewReader(c.In).ReadString('\n')
	return strings.HasPrefix(strings.ToLower(strings.TrimSpace(line)), "y")
}

// OwnTerminal returns standard input if it is a terminal. If it isn't and needed is set, it fails.
func (c *Env) OwnTerminal(needed bool) (*os.File, error) {
	if in := terminalOf(c.In); in != nil {
		return in, nil
	}
	if needed {
		return nil, fmt.Errorf("standard input is not a terminal: remove -t")
	}
	return nil, nil
}

// Clip shortens s to n characters on one line.
func Clip(s string, n int) string {
	s = printable.Line(strings.Join(strings.Fields(s), " "))
	if r := []rune(s); len(r) > n {
		return string(r[:n-1]) + "…"
	}
	return s
}
