package script

import (
	"errors"
	"fmt"
	"os/exec"

	"github.com/shoalnet/shoal/integration/internal/world"
)

// This file has the verbs that run commands and read their output.

// status runs a command and returns its exit status. A command that hangs fails the scenario.
func (s *scenario) status(argv []string) int {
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

// await repeats a command until its output matches. With neg, the command must also succeed, because the output of
// a failed one shows no absence.
func (s *scenario) await(neg bool, args []string) {
	re := s.pattern(args[0])
	s.Check(world.Await(s.ctx, func() error {
		code := s.status(args[1:])
		if re.MatchString(s.ReadFile("stdout")) == neg || neg && code != 0 {
			return fmt.Errorf("waited in vain for %s", world.Patience)
		}
		return nil
	}))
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
