package script

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os/exec"
	"strings"

	"github.com/shoalnet/shoal/integration/internal/world"
	"github.com/shoalnet/shoal/spec"
)

// This file has the verbs that run commands and read their output.

// status runs a command and returns its exit status. A command that hangs fails the scenario.
func (s *scenario) status(argv []string) int {
	if argv[0] == "look" {
		_, err := io.WriteString(s.Stdout(), s.look(argv[1:]))
		s.Check(err)
		return 0
	}
	if s.Getenv("DOCKER_HOST") == "" { // testscript can't unset a variable
		argv = append([]string{"env", "-u", "DOCKER_HOST"}, argv...)
	}
	const timedOut = 124
	err := s.Exec("timeout", append([]string{"--kill-after=10", fmt.Sprint(world.Patience.Seconds())}, argv...)...)
	exit, ok := errors.AsType[*exec.ExitError](err)
	if !ok {
		s.Check(err)
		return 0
	}
	if exit.ExitCode() == timedOut || !exit.Exited() {
		s.Fatalf("the command didn't end in %s", world.Patience)
	}
	return exit.ExitCode()
}

func program(name string) func(*scenario, bool, []string) {
	return func(s *scenario, neg bool, args []string) {
		if code := s.status(append([]string{name}, args...)); (code != 0) != neg {
			s.Fatalf("unexpected exit status %d", code)
		}
	}
}

func (s *scenario) exits(args []string) {
	if code := s.status(args[1:]); code != s.number(args[0]) {
		s.Fatalf("exit status %d, want %s", code, args[0])
	}
}

// inBackground runs a command, until the scenario ends at the latest.
func (s *scenario) inBackground(argv []string) {
	command, result := world.Command{Args: argv, Node: s.node, User: s.typist, Dir: s.MkAbs(".")}, make(chan world.Result, 1)
	s.begun = result
	go func() { result <- s.world.Run(s.ctx, command) }()
}

// ends waits for that command, and wants an exit status.
func (s *scenario) ends(args []string) {
	r := <-s.begun
	_, _ = io.WriteString(s.Stdout(), r.Stdout)
	_, _ = io.WriteString(s.Stderr(), r.Stderr)
	if r.Code != s.number(args[0]) {
		s.Fatalf("exit status %d, want %s", r.Code, args[0])
	}
}

// await repeats a command until its output matches. With neg, the command must also succeed, because the output of
// a failed one shows no absence.
func (s *scenario) await(neg bool, args []string) {
	re := s.pattern(args[0])
	var last world.Result
	err := world.Await(s.ctx, func() error {
		if last = s.try(args[1:]); re.MatchString(last.Stdout) == neg || neg && last.Code != 0 {
			return fmt.Errorf("waited in vain for %s", world.Patience)
		}
		return nil
	})
	_, _ = io.WriteString(s.Stdout(), last.Stdout)
	_, _ = io.WriteString(s.Stderr(), last.Stderr)
	s.Check(err)
}

// try runs a command without logging it, and without the scenario's variables.
func (s *scenario) try(argv []string) world.Result {
	if argv[0] == "look" {
		return world.Result{Stdout: s.look(argv[1:])}
	}
	return s.world.Run(s.ctx, world.Command{Args: argv, Node: s.node, User: s.typist, Dir: s.MkAbs(".")})
}

// refuses wants a command to fail with an error message, and to leave the services and networks as they are.
func (s *scenario) refuses(args []string) {
	before := s.objects()
	program(args[1])(s, true, args[2:])
	if stderr := s.ReadFile("stderr"); !s.pattern(args[0]).MatchString(stderr) || strings.Contains(stderr, "goroutine ") {
		s.Fatalf("no error message with %#q", args[0])
	}
	if after := s.objects(); after != before {
		s.Fatalf("the command has changed\n%sto\n%s", before, after)
	}
}

// objects describes the services and networks. It is empty on a node that can't list them.
func (s *scenario) objects() string {
	ctx, cancel := context.WithTimeout(s.ctx, world.Patience)
	defer cancel()
	var lines []string
	services, _ := s.node.API.Services(ctx)
	for _, o := range services {
		lines = append(lines, fmt.Sprintln(o.Id, o.Spec))
	}
	networks, _, _ := s.node.API.Networks(ctx)
	for _, o := range networks {
		if !spec.IsNodeBridge(o.GetName(), o.GetNode()) { // Docker's clients see it from the start
			lines = append(lines, fmt.Sprintln(o.Id, o.Name))
		}
	}
	return sorted(lines)
}

// capture sets a variable to the pattern's last group in the last output, or to the whole match.
func (s *scenario) capture(args []string) {
	match := s.pattern(args[1]).FindStringSubmatch(s.ReadFile("stdout"))
	if match == nil {
		s.Fatalf("no match for %#q in stdout", args[1])
	}
	s.Setenv(args[0], match[len(match)-1])
}

func (s *scenario) loseAnswer(neg bool, args []string) {
	socket, stop, err := s.world.LosingSocket(s.node)
	s.Check(err)
	defer stop()
	program("env")(s, neg, append([]string{"SHOAL_SOCKET=" + socket}, args...))
}
