package cli

import (
	"bufio"
	"context"
	"fmt"
	"os"
	"strings"
	"time"

	"golang.org/x/term"
)

// Progress shows on a terminal that something goes on, until the returned function is called.
func (c *Env) Progress(what string) func() {
	if !c.Terminal() {
		return func() {}
	}
	ctx, cancel := context.WithCancel(context.Background())
	done := make(chan struct{})
	go func() {
		defer close(done)
		start := time.Now()
		for {
			fmt.Fprintf(c.Err, "\r%s (%s) \033[K", what, time.Since(start).Round(time.Second))
			select {
			case <-ctx.Done():
				fmt.Fprint(c.Err, "\r\033[K")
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

// StandardWidth is the length of a line where no terminal says otherwise.
const StandardWidth = 80

// Width returns the width of the output, and whether it is a terminal.
func (c *Env) Width() (columns int, terminal bool) {
	f, ok := c.Out.(*os.File)
	if !ok || !term.IsTerminal(int(f.Fd())) {
		return StandardWidth, false
	}
	if w, _, err := term.GetSize(int(f.Fd())); err == nil && w > 0 {
		return w, true
	}
	return StandardWidth, true
}

// Confirm asks a question at the terminal. Without a terminal the answer is no.
func (c *Env) Confirm(question string) bool {
	in, ok := c.In.(*os.File)
	if !ok || !term.IsTerminal(int(in.Fd())) {
		return false
	}
	fmt.Fprintf(c.Err, "%s [y/N] ", question)
	line, _ := bufio.NewReader(in).ReadString('\n')
	return strings.HasPrefix(strings.ToLower(strings.TrimSpace(line)), "y")
}

// OwnTerminal returns standard input if it is a terminal. If it isn't and needed is set, it fails.
func (c *Env) OwnTerminal(needed bool) (*os.File, error) {
	in, ok := c.In.(*os.File)
	if ok && term.IsTerminal(int(in.Fd())) {
		return in, nil
	}
	if needed {
		return nil, fmt.Errorf("standard input is not a terminal: remove -t")
	}
	return nil, nil
}

// Terminal reports whether standard error is a terminal.
func (c *Env) Terminal() bool {
	f, ok := c.Err.(*os.File)
	return ok && term.IsTerminal(int(f.Fd()))
}

// Clip shortens s to n characters on one line.
func Clip(s string, n int) string {
	s = strings.Join(strings.Fields(s), " ")
	if r := []rune(s); len(r) > n {
		return string(r[:n-1]) + "…"
	}
	return s
}
