// Testsum reads "go test -json" on standard input. It prints what failed in full, and a line for each package. It adds
// its result to a file, so that several runs end in one summary:
//
//	go test -json ./... | testsum -results FILE -label unit -again LIST
//	go test -json -run TEST PACKAGE | testsum -results FILE -label unit -second
//	testsum -results FILE -label gofmt -status 0
//	testsum -results FILE -compiling 12
//	testsum -results FILE -omitted 'the lab: make test-full'
//	testsum -results FILE -total
//
// With -total it exits with 1 when a test or a build failed, or when no test ran. In a strict run, a skip that
// scripts/suites.txt doesn't list is a failure.
package main

import (
	"bufio"
	"bytes"
	"encoding/json"
	"flag"
	"fmt"
	"io"
	"maps"
	"os"
	"slices"
	"strings"

	"github.com/shoalnet/shoal/internal/testkit/needtest"
)

type event struct {
	Action, Package, Test, Output, ImportPath string
	Elapsed                                   float64
}

// repeated is how many lines of each end of a failure the summary repeats. CI keeps only the end of the output.
// A test names the cause first, and a scenario last.
const repeated = 7

const module = "github.com/shoalnet/shoal/"

// rules say what fails a run, besides a failed test.
type rules struct {
	strict  bool // a skip that isn't allowed
	allowed []allowedSkip
	want    []string // one of these tests didn't run
}

func main() {
	file := flag.String("results", "", "the file that collects the results")
	label := flag.String("label", "", "the suite that this run belongs to")
	want := flag.String("want", "", "tests that must run, separated by spaces")
	status := flag.Int("status", -1, "record this exit status of a check, and read nothing")
	total := flag.Bool("total", false, "print the summary of the file, and read nothing")
	complete := flag.Bool("complete", false, "with -total: each skipped test must have run in another suite")
	again := flag.String("again", "", "the file that gets the failed tests to run again")
	second := flag.Bool("second", false, "this run repeats one failed test, and only labels its failure")
	compiling := flag.Int("compiling", -1, "record these seconds of compiling, and read nothing")
	omitted := flag.String("omitted", "", "record this line about tests that don't run, and read nothing")
	packages := flag.Int("packages", 0, "how many packages the run has, for its progress")
	flag.Parse()

	ok := true
	var err error
	switch {
	case *total:
		var results []byte
		if results, err = os.ReadFile(*file); err == nil {
			ok, err = summarize(os.Stdout, bytes.NewReader(results), *complete)
		}
	case *compiling >= 0:
		err = appendRun(*file, run{Compiling: *compiling})
	case *omitted != "":
		err = appendRun(*file, run{Omitted: *omitted})
	case *status >= 0:
		err = appendRun(*file, check(*label, *status))
	default:
		var allowed []allowedSkip
		allowed, err = readSkips("scripts/suites.txt")
		if err != nil {
			break
		}
		must := rules{strict: needtest.Strict(), allowed: allowed, want: strings.Fields(*want)}
		r := follow(os.Stdin, *label, must, newProgress(*label, *packages))
		r.Second = *second
		if err = appendRun(*file, r); err == nil && *again != "" {
			err = os.WriteFile(*again, []byte(r.toRepeat()), 0o644)
		}
	}
	if err != nil {
		fmt.Fprintln(os.Stderr, "testsum:", err)
	}
	if !ok || err != nil {
		os.Exit(1)
	}
}

// check prints and returns the result of a check that isn't a Go test. It counts as one test.
func check(label string, status int) run {
	if status != 0 {
		fmt.Println("FAIL", label)
		return run{Label: label, Failed: 1}
	}
	fmt.Println("ok  ", label)
	return run{Label: label, Passed: 1}
}

// follow reads the events of a run until it ends, and returns its result.
func follow(in io.Reader, label string, must rules, shown *progress) run {
	c := run{Label: label, Seconds: map[string]float64{}, Reasons: map[string]string{}}
	out := map[string][]string{}
	cached := 0 // packages
	sc := bufio.NewScanner(in)
	sc.Buffer(make([]byte, 1<<20), 16<<20)
	failedIn := map[string]bool{}
	begun := map[string]bool{} // tests and packages that have not ended; false: it waits for its turn
	for sc.Scan() {
		var e event
		if err := json.Unmarshal(sc.Bytes(), &e); err != nil {
			fmt.Println(sc.Text()) // not of go test: shown as it is
			continue
		}
		key := e.Package + " " + e.Test
		switch e.Action {
		case "start", "run", "cont", "pause":
			begun[key] = e.Action != "pause"
		case "output", "build-output":
			if e.Action == "build-output" {
				key = e.ImportPath
				fmt.Print(e.Output)
			}
			out[key] = append(out[key], e.Output)
		case "build-fail":
			c.Failed++
		case "pass", "fail", "skip":
			delete(begun, key)
			if e.Test == "" {
				switch {
				case strings.Contains(lastMessage(out[key]), "\t(cached)"):
					cached++
					prefix := strings.TrimPrefix(key, module)
					maps.DeleteFunc(c.Seconds, func(test string, _ float64) bool { return strings.HasPrefix(test, prefix) })
				case e.Action != "skip":
					mark := map[string]string{"pass": "ok  ", "fail": "FAIL"}[e.Action]
					fmt.Printf("%s %-5s %6.1fs  %s\n", mark, label, e.Elapsed, e.Package)
				}
				if e.Action == "fail" && !failedIn[e.Package] {
					c.Failed++ // the package itself: a panic, a leak, a time-out
					fmt.Print(strings.Join(out[key], ""))
				}
				break
			}
			test := strings.TrimPrefix(key, module)
			if e.Elapsed >= 1 && !strings.Contains(e.Test, "/") {
				c.Seconds[test] = e.Elapsed
			}
			if e.Action != "skip" {
				c.Ran = append(c.Ran, test)
			}
			switch e.Action {
			case "pass":
				c.Passed++
			case "fail":
				c.Failed++
				failedIn[e.Package] = true
				fmt.Printf("\n=== FAILED %s %s\n%s\n", e.Package, e.Test, strings.Join(out[key], ""))
				c.Failures = append(c.Failures, failure{Test: test, Output: excerpt(out[key])})
			case "skip":
				said := strings.Join(out[key], "")
				allowed := findAllowed(must.allowed, label, test, said)
				if allowed == nil && must.strict {
					c.Failed++
					fmt.Printf("\n=== SKIPPED %s, which scripts/suites.txt doesn't list\n%s\n", key, said)
					break
				}
				c.Skipped++
				if allowed == nil || !allowed.optional {
					c.Deferred = append(c.Deferred, test)
				}
				if allowed != nil {
					c.Reasons[test] = allowed.reason
				} else {
					c.Reasons[test] = reasonOf(lastMessage(out[key]))
				}
			}
			delete(out, key)
		}
		shown.update(e, &c, begun)
	}
	// What was killed, or whose machine was, has no end: that is one.
	for _, key := range slices.Sorted(maps.Keys(begun)) {
		if c.Failed++; begun[key] {
			fmt.Printf("\n=== DID NOT END %s\n%s\n", key, strings.Join(out[key], ""))
			c.Failures = append(c.Failures, failure{Test: strings.TrimPrefix(key, module), Output: excerpt(out[key]), Unended: true})
		}
	}
	for _, name := range must.want {
		if !slices.ContainsFunc(c.Ran, func(test string) bool { return strings.HasSuffix(test, " "+name) }) {
			c.Failed++
			fmt.Printf("\n=== DID NOT RUN %s in %s\n", name, label)
		}
	}
	if c.Passed+c.Failed+c.Skipped == 0 {
		c.Failed++
		fmt.Printf("\n=== NO TEST RAN in %s\n", label)
	}
	if cached > 0 {
		fmt.Printf("ok   %s: %d packages are unchanged since their tests passed\n", label, cached)
	}
	return c
}

// excerpt returns the lines of a failure that the summary repeats.
func excerpt(output []string) string {
	lines := slices.DeleteFunc(slices.Clone(output), func(l string) bool { return strings.HasPrefix(l, "=== ") })
	if len(lines) > 2*repeated {
		lines = slices.Replace(lines, repeated, len(lines)-repeated, "    …\n")
	}
	return strings.Join(lines, "")
}

// lastMessage returns the last line that a test itself has printed.
func lastMessage(output []string) string {
	for _, l := range slices.Backward(output) {
		if l = strings.TrimSpace(l); l != "" && !strings.HasPrefix(l, "===") && !strings.HasPrefix(l, "---") {
			return l
		}
	}
	return ""
}
