// Mutants plants small faults in packages, one at a time, and checks that each package's short tests notice them.
// scripts/mutants runs it, in namespaces of its own:
//
//	mutants -gremlins bin/gremlins -seed 7 -size 200 ./vip ./dns
//
// Gremlins finds the operators to change, and this program adds dropped conditions, statements and fields. Gremlins
// can't draw a sample, and compiles once for each mutant. So this program compiles all mutants of a package into one
// test binary, and a variable of the environment switches one on.
//
// It exits with 1 if the tests catch less than 90 % of the sample, and with 2 if it couldn't measure.
package main

import (
	"errors"
	"flag"
	"fmt"
	"io"
	"net"
	"os"
	"regexp"
	"slices"
)

// goal is the percentage of mutants that the tests must catch.
const goal = 90

type options struct {
	gremlins string
	seed     uint64
	size     int
	match    string
	again    string
	tests    string
	packages []string
}

func main() {
	var o options
	flag.StringVar(&o.gremlins, "gremlins", "gremlins", "path of the program gremlins")
	flag.Uint64Var(&o.seed, "seed", 1, "seed of the sample")
	flag.IntVar(&o.size, "size", 200, "number of mutants in the sample (0: all)")
	flag.StringVar(&o.match, "match", "", "regular expression that a mutant's name must match, such as a file's path")
	flag.StringVar(&o.again, "again", "", "file with the output of an earlier run: take only its survivors")
	flag.StringVar(&o.tests, "tests", "^(Test|Example|Fuzz)", "regular expression that the names of the tests to run must match")
	flag.Parse()
	o.packages = flag.Args()
	score, err := measure(o, os.Stdout)
	if err != nil {
		fmt.Fprintln(os.Stderr, "mutants:", err)
		os.Exit(2)
	}
	if !score.passes() {
		fmt.Fprintf(os.Stderr, "mutants: the tests caught less than %d %%: write tests for the survivors. "+
			"List a survivor in %s if it changes nothing\n", goal, equivalentFile)
		os.Exit(1)
	}
}

// score counts the mutants of a run.
type score struct{ run, caught, stopped int }

func (s score) passes() bool { return 100*s.caught >= goal*s.run }

func (s score) String() string {
	return fmt.Sprintf("caught %d of %d (%.1f %%), %d of them by the time limit",
		s.caught, s.run, 100*float64(s.caught)/float64(s.run), s.stopped)
}

func measure(o options, out io.Writer) (score, error) {
	if err := isolated(); err != nil {
		return score{}, err
	}
	work, err := os.MkdirTemp("", "mutants")
	if err != nil {
		return score{}, err
	}
	defer os.RemoveAll(work)
	files, err := load(o.packages)
	if err != nil {
		return score{}, err
	}
	changes, err := askGremlins(o.gremlins, work, files)
	if err != nil {
		return score{}, err
	}
	var all []*mutant
	for _, f := range files {
		all = append(all, f.mutants(changes[f.path])...)
	}
	if all, err = candidates(all, files, o); err != nil {
		return score{}, err
	}
	fmt.Fprintf(out, "mutants: SHOAL_SEED=%d, %d to draw from\n", o.seed, len(all))
	return trySample(work, shuffled(all, o.seed), o, out)
}

// isolated fails if a mutant could send a packet to another machine.
func isolated() error {
	links, err := net.Interfaces()
	if err == nil && slices.ContainsFunc(links, func(l net.Interface) bool { return l.Flags&(net.FlagUp|net.FlagLoopback) == net.FlagUp }) {
		return errors.New("this network namespace has more than loopback, which faulty code must not reach: use scripts/mutants")
	}
	return err
}

// candidates returns the mutants that change something, and that the options select.
func candidates(all []*mutant, files []*source, o options) ([]*mutant, error) {
	list, err := os.ReadFile(equivalentFile)
	if err != nil {
		return nil, err
	}
	if all, err = withoutEquivalents(all, files, string(list)); err != nil {
		return nil, err
	}
	match, err := regexp.Compile(o.match)
	if err != nil {
		return nil, fmt.Errorf("-match: %w", err)
	}
	all = slices.DeleteFunc(all, func(m *mutant) bool { return !match.MatchString(m.name) })
	if o.again == "" {
		return all, nil
	}
	earlier, err := os.ReadFile(o.again)
	names := survivorsIn(string(earlier))
	return slices.DeleteFunc(all, func(m *mutant) bool { return !names[m.name] }), err
}

// trySample runs the first mutants that compile, and prints the survivors and the scores.
func trySample(work string, order []*mutant, o options, out io.Writer) (total score, _ error) {
	suites, err := buildSample(work, order, o.size)
	if err != nil {
		return total, err
	}
	for _, s := range suites {
		if err := s.survey(o.tests); err != nil {
			return total, err
		}
		var own score
		for _, m := range s.mutants {
			result, err := s.try(m)
			if err != nil {
				return total, err
			}
			own.run++
			switch result {
			case passed:
				fmt.Fprintln(out, m.survived())
			case stopped:
				own.stopped++
				own.caught++
			case failed:
				own.caught++
			}
		}
		fmt.Fprintf(out, "mutants: %s: %s\n", s.dir, own)
		total = score{total.run + own.run, total.caught + own.caught, total.stopped + own.stopped}
	}
	if total.run == 0 {
		return total, errors.New("no mutant is left to run: check -match and -again")
	}
	fmt.Fprintf(out, "mutants: %s\n", total)
	return total, nil
}
