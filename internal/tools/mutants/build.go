package main

import (
	"cmp"
	"encoding/json"
	"fmt"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
)

// switchSource is a file that each mutated package gets. MUTANT has the number of the mutant to switch on. Without
// that variable, each function with mutants prints its number when it first runs.
const switchSource = `package %s

import (
	"os"
	"strconv"
	"sync/atomic"
)

var (
	mutantOn, _   = strconv.Atoi(os.Getenv("MUTANT"))
	mutantReached [%d]atomic.Bool
)

func mutantIn(function int) int {
	if mutantOn == 0 && !mutantReached[function].Load() {
		mutantReached[function].Store(true)
		os.Stdout.WriteString("reached function " + strconv.Itoa(function) + "\n")
	}
	return mutantOn
}
`

// suite is the test binary of a package, with mutants in it.
type suite struct {
	dir       string
	binary    string
	mutants   []*mutant
	numbers   map[*mutant]int
	functions map[*function]int
	tests     []test
}

// buildSample returns the suites for the first mutants that compile. A size of 0 takes all of them.
func buildSample(work string, order []*mutant, size int) ([]*suite, error) {
	if size <= 0 {
		size = len(order)
	}
	// About one mutant in ten doesn't compile, so the first round is nearly always the last.
	for drawn := size + size/3 + 10; ; drawn *= 2 {
		tried := order[:min(drawn, len(order))]
		suites, compiles := suitesOf(work, tried), map[*mutant]bool{}
		for _, s := range suites {
			if err := s.build(); err != nil {
				return nil, err
			}
			for _, m := range s.mutants {
				compiles[m] = true
			}
		}
		if len(compiles) < size && drawn < len(order) {
			continue
		}
		for i := len(tried) - 1; len(compiles) > size; i-- {
			delete(compiles, tried[i])
		}
		for _, s := range suites {
			s.mutants = slices.DeleteFunc(s.mutants, func(m *mutant) bool { return !compiles[m] })
		}
		return slices.DeleteFunc(suites, func(s *suite) bool { return len(s.mutants) == 0 }), nil
	}
}

func suitesOf(work string, mutants []*mutant) (suites []*suite) {
	byDir := map[string]*suite{}
	for _, m := range slices.SortedFunc(slices.Values(mutants), func(a, b *mutant) int {
		return cmp.Or(cmp.Compare(a.in.file.path, b.in.file.path), cmp.Compare(a.from, b.from), cmp.Compare(a.name, b.name))
	}) {
		dir := filepath.Dir(m.in.file.path)
		s := byDir[dir]
		if s == nil {
			s = &suite{dir: dir, binary: filepath.Join(work, "suites", dir, "test"), numbers: map[*mutant]int{}, functions: map[*function]int{}}
			byDir[dir], suites = s, append(suites, s)
		}
		s.mutants = append(s.mutants, m)
		s.numbers[m] = len(s.mutants)
		if s.functions[m.in] == 0 {
			s.functions[m.in] = len(s.functions) + 1
		}
	}
	return suites
}

var errorInMutant = regexp.MustCompile(`(?m)^\S*mutant-(\d+):\d+`)

// build compiles the test binary, and removes the mutants that the compiler rejects.
func (s *suite) build() error {
	for len(s.mutants) > 0 {
		overlay, err := s.writeOverlay()
		if err != nil {
			return err
		}
		out, err := exec.Command("go", "test", "-c", "-vet=off", "-gcflags=-e -dwarf=false", "-ldflags=-s -w",
			"-overlay", overlay, "-o", s.binary, "./"+s.dir).CombinedOutput()
		if err == nil {
			return nil
		}
		rejected := map[string]bool{}
		for _, m := range errorInMutant.FindAllSubmatch(out, -1) {
			rejected[string(m[1])] = true
		}
		before := len(s.mutants)
		s.mutants = slices.DeleteFunc(s.mutants, func(m *mutant) bool { return rejected[strconv.Itoa(s.numbers[m])] })
		if len(s.mutants) == before {
			return fmt.Errorf("the tests of %s don't compile: %w\n%s", s.dir, err, out)
		}
	}
	return nil
}

// writeOverlay writes the mutated files beside the binary, and returns the file for Go's flag -overlay.
func (s *suite) writeOverlay() (string, error) {
	texts := map[string]string{
		filepath.Join(s.dir, "mutants_switch.go"): fmt.Sprintf(switchSource, s.mutants[0].in.file.tree.Name.Name, len(s.functions)+1),
	}
	for _, m := range s.mutants {
		if f := m.in.file; texts[f.path] == "" {
			texts[f.path] = s.mutated(f)
		}
	}
	dir, replace := filepath.Dir(s.binary), map[string]string{}
	for path, text := range texts {
		replace[path] = filepath.Join(dir, filepath.Base(path))
		if err := write(replace[path], text); err != nil {
			return "", err
		}
	}
	text, err := json.Marshal(map[string]any{"Replace": replace})
	if err != nil {
		return "", err
	}
	overlay := filepath.Join(dir, "overlay.json")
	return overlay, write(overlay, string(text))
}

// mutated returns a file in which each function starts with a switch over copies of its body, one for each mutant.
// Line directives make the compiler's errors name the mutant.
func (s *suite) mutated(f *source) string {
	var b strings.Builder
	done := f.tree.FileStart
	for _, fn := range f.functions {
		if s.functions[fn] == 0 {
			continue
		}
		start := fn.body.Lbrace + 1
		fmt.Fprintf(&b, "%s\nswitch mutantIn(%d) {\n", f.between(done, start), s.functions[fn])
		for _, m := range s.mutants {
			if m.in != fn {
				continue
			}
			fmt.Fprintf(&b, "case %d:\n//line mutant-%[1]d:1\n", s.numbers[m])
			if results := fn.kind.Results; results != nil {
				fmt.Fprintf(&b, "return func() %s %s()\n", f.of(results), m.body())
			} else {
				fmt.Fprintf(&b, "func() %s()\nreturn\n", m.body())
			}
		}
		fmt.Fprintf(&b, "}\n//line %s:%d\n", filepath.Base(f.path), f.lines.Line(start))
		done = start
	}
	return b.String() + f.between(done, f.tree.FileEnd)
}
