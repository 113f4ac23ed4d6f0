package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"slices"
	"strings"
	"time"
)

// The limits of a run of tests. A mutant gets several times what the tests need without it, and a margin. The limit of
// the CPU ends a loop early, and the other is wide enough for a busy machine.
const (
	memoryLimit = 1 << 30
	slowdown    = 4
	cpuMargin   = time.Second
	clockMargin = 10 * time.Second
	surveyLimit = 2 * time.Minute
)

type result int

const (
	passed result = iota
	failed
	stopped // by a time limit
)

// cost is the time that tests take.
type cost struct{ clock, cpu time.Duration }

// test is a test as it runs without a mutant.
type test struct {
	name   string
	cost   cost
	output string
}

// survey runs each test without a mutant, to learn its cost and the functions that it reaches. All tests must pass.
func (s *suite) survey(tests string) error {
	limit := cost{surveyLimit, surveyLimit}
	r, names, _, err := s.run(0, limit, "-test.list="+tests)
	if err != nil || r != passed {
		return errors.Join(fmt.Errorf("can't list the tests of %s:\n%s", s.dir, names), err)
	}
	for line := range strings.Lines(names) {
		name := strings.TrimSpace(line)
		if strings.Contains(name, " ") || strings.HasPrefix(name, "Benchmark") {
			continue
		}
		r, output, took, err := s.run(0, limit, "-test.run=^"+name+"$")
		if err != nil || r != passed {
			return errors.Join(fmt.Errorf("%s of %s fails without a mutant: mend it first\n%s", name, s.dir, output), err)
		}
		s.tests = append(s.tests, test{name, took, output})
	}
	slices.SortFunc(s.tests, func(a, b test) int { return cmp.Compare(a.cost.clock, b.cost.clock) })
	return nil
}

// try runs the tests that reach a mutant's function, until one fails. The fast ones run first, in groups that grow.
func (s *suite) try(m *mutant) (result, error) {
	reached := fmt.Sprintf("reached function %d\n", s.functions[m.in])
	tests := slices.DeleteFunc(slices.Clone(s.tests), func(t test) bool { return !strings.Contains(t.output, reached) })
	for len(tests) > 0 {
		var names []string
		limit, slowest := cost{clockMargin, cpuMargin}, 3*tests[0].cost.clock
		for ; len(tests) > 0 && tests[0].cost.clock <= slowest; tests = tests[1:] {
			names = append(names, tests[0].name)
			limit.clock += slowdown * tests[0].cost.clock
			limit.cpu += slowdown * tests[0].cost.cpu
		}
		if r, _, _, err := s.run(s.numbers[m], limit, "-test.run=^("+strings.Join(names, "|")+")$"); err != nil || r != passed {
			return r, err
		}
	}
	return passed, nil
}

// run starts the test binary with a mutant's number. With 0 it has no mutant, and run returns its output.
func (s *suite) run(number int, limit cost, selection string) (result, string, cost, error) {
	ctx, cancel := context.WithTimeout(context.Background(), limit.clock)
	defer cancel()
	cmd := exec.CommandContext(ctx, "prlimit", "--core=0", fmt.Sprint("--data=", memoryLimit),
		fmt.Sprint("--cpu=", int(limit.cpu.Seconds()+0.999)), s.binary, "-test.short", "-test.failfast", selection)
	cmd.Dir = s.dir
	// Property tests get the seed of "make test". They neither shrink nor save what failed.
	cmd.Env = append(os.Environ(), fmt.Sprint("MUTANT=", number), "SHOAL_SEED=", "RAPID_SEED=1", "RAPID_SHRINKTIME=0s", "RAPID_NOFAILFILE=true")
	var output strings.Builder
	if number == 0 {
		cmd.Stdout, cmd.Stderr = &output, &output
	}
	start := time.Now()
	err := cmd.Run()
	state := cmd.ProcessState
	if state == nil {
		return failed, "", cost{}, fmt.Errorf("can't start the tests of %s: %w", s.dir, err)
	}
	r := failed
	if state.Success() {
		r = passed
	} else if !state.Exited() {
		r = stopped
	}
	return r, output.String(), cost{time.Since(start), state.UserTime() + state.SystemTime()}, nil
}
