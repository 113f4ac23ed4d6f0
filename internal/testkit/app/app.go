// Package app is the program in the images of scenarios. The same code runs as a goroutine on a simulated node, and as
// a process in a container. Its first argument chooses what it does:
//
//	echo WORD...   cat [FILE]   write FILE WORD...   env   hostname   sleep SECONDS   true   false   exit STATUS
//	sh -c 'COMMAND; COMMAND'    runs these commands until one fails. It expands $NAME, and knows no quotes
//	health                      succeeds while the server is healthy
//	serve                       the server, with the variables below
//
//	START, STOP   how long the server takes to become healthy, and to end after a signal
//	SICK=1        it never becomes healthy
//	ONCE=1        it ends with status 0 after its first record, as a job does
//	BEAT          it reports to the witness at this interval, as if it wrote to shared storage
//	DATA          "rw": it adds a record to DataFile when it starts and when it stops. "ro": it only reads the file
//	EVERY         it also adds a record, or reads the file, at this interval
//	FILE          another path for DataFile
//
// With STANDIN=1, the program stands in for any image: options start the server, and unknown commands succeed.
//
// The server reports its life to WitnessSocket if the container has that.
package app

import (
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"os"
	"path"
	"slices"
	"strconv"
	"strings"
	"time"
)

// Process is what a program sees of its container.
type Process struct {
	Env            map[string]string
	Path           func(string) string // returns the name by which a file of the container is opened
	Stdin          io.Reader
	Stdout, Stderr io.Writer
	Terminated     <-chan struct{} // closed by the stop signal
}

// Environment returns the variables of a list of NAME=VALUE. The last value of a name counts.
func Environment(list []string) map[string]string {
	env := map[string]string{}
	for _, e := range list {
		name, value, _ := strings.Cut(e, "=")
		env[name] = value
	}
	return env
}

// status is an exit status without a message.
type status int

func (s status) Error() string { return "exit status " + strconv.Itoa(int(s)) }

const (
	notFound   status = 127
	killed     status = 137
	terminated status = 143
)

// Run runs a command and returns its exit status. The end of ctx stands for SIGKILL.
func (p Process) Run(ctx context.Context, argv []string) int {
	err := p.run(ctx, argv)
	if s, ok := errors.AsType[status](err); ok || err == nil {
		return int(s)
	}
	_, _ = fmt.Fprintln(p.Stderr, err)
	return 1
}

func (p Process) run(ctx context.Context, argv []string) error {
	if len(argv) == 0 {
		return nil
	}
	switch name, args := path.Base(argv[0]), argv[1:]; {
	case name == "app":
		return p.run(ctx, args)
	case name == "serve", p.standsIn() && strings.HasPrefix(argv[0], "-"):
		return p.serve(ctx)
	case name == "health":
		return p.health()
	case name == "true":
		return nil
	case name == "false":
		return status(1)
	case name == "echo":
		return p.print(strings.Join(args, " "))
	case name == "hostname":
		return p.print(p.Env["HOSTNAME"])
	case name == "env":
		lines := slices.Sorted(maps.Keys(p.Env))
		for i, name := range lines {
			lines[i] += "=" + p.Env[name]
		}
		return p.print(strings.Join(lines, "\n"))
	case name == "cat":
		return p.cat(args)
	case name == "write" && len(args) > 0:
		return p.write(args[0], strings.Join(args[1:], " "))
	case name == "exit" && len(args) == 1:
		n, err := strconv.Atoi(args[0])
		if err != nil {
			return err
		}
		return status(n)
	case name == "sleep" && len(args) == 1:
		d, err := time.ParseDuration(args[0] + "s")
		if err != nil {
			return err
		}
		return p.wait(ctx, time.After(d))
	case name == "sh" && len(args) == 2 && args[0] == "-c":
		for line := range strings.SplitSeq(args[1], ";") {
			line = os.Expand(line, func(name string) string { return p.Env[name] })
			if err := p.run(ctx, strings.Fields(line)); err != nil {
				return err
			}
		}
		return nil
	}
	if p.standsIn() {
		return nil
	}
	_, _ = fmt.Fprintf(p.Stderr, "%s: not found\n", strings.Join(argv, " "))
	return notFound
}

func (p Process) standsIn() bool { return p.Env["STANDIN"] == "1" }

func (p Process) print(line string) error {
	_, err := fmt.Fprintln(p.Stdout, line)
	return err
}

// write replaces a file with one line, and creates its directory.
func (p Process) write(file, line string) error {
	if err := os.MkdirAll(path.Dir(p.Path(file)), 0o755); err != nil {
		return err
	}
	return os.WriteFile(p.Path(file), []byte(line+"\n"), 0o644)
}

func (p Process) cat(files []string) error {
	if len(files) == 0 && p.Stdin != nil {
		_, err := io.Copy(p.Stdout, p.Stdin)
		return err
	}
	for _, name := range files {
		b, err := os.ReadFile(p.Path(name))
		if err != nil {
			return fmt.Errorf("cat: %s: %w", name, errors.Unwrap(err))
		}
		if _, err := p.Stdout.Write(b); err != nil {
			return err
		}
	}
	return nil
}

// wait returns nil when the time comes, or the exit status of a signal before that.
func (p Process) wait(ctx context.Context, until <-chan time.Time) error {
	select {
	case <-until:
		return nil
	case <-p.Terminated:
		return terminated
	case <-ctx.Done():
		return killed
	}
}
