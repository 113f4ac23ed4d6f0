// Testsum reads "go test -json" on standard input. It prints what failed in full, a line for each package, and
// one for each of the slowest tests. It adds its result to a file, so that several runs end in one summary:
//
//	go test -json ./... | testsum -results FILE -label unit
//	testsum -results FILE -label gofmt -status 0
//	testsum -results FILE -total
//
// It exits with 1 when a test or a build failed, or when no test ran. With SHOAL_TEST_STRICT set, a skip that
// skips.go doesn't list is a failure.
package main

import (
	"bufio"
	"bytes"
	"cmp"
	"encoding/json"
	"flag"
	"fmt"
	"io"
	"maps"
	"os"
	"slices"
	"strings"
)

type event struct {
	Action, Package, Test, Output, ImportPath string
	Elapsed                                   float64
}

// slowTest is from how many seconds on a test may be shown as slow, slowest how many are.
const (
	slowTest = 10
	slowest  = 15
)

// repeated is how many of a failure's first lines the summary repeats. They have the cause, and CI keeps only the end
// of the output.
const repeated = 25

const module = "github.com/shoalnet/shoal/"

// rules say what fails a run, besides a failed test.
type rules struct {
	strict bool     // a skip that isn't listed
	want   []string // one of these tests didn't run
}

func main() {
	file := flag.String("results", "", "the file that collects the results")
	label := flag.String("label", "", "the suite that this run belongs to")
	want := flag.String("want", "", "tests that must run, separated by spaces")
	status := flag.Int("status", -1, "record this exit status of a check, and read nothing")
	total := flag.Bool("total", false, "print the summary of the file, and read nothing")
	complete := flag.Bool("complete", false, "with -total: each skipped test must have run in another suite")
	flag.Parse()

	var ok bool
	var err error
	if *total {
		var results []byte
		if results, err = os.ReadFile(*file); err == nil {
			ok, err = summarize(os.Stdout, bytes.NewReader(results), *complete)
		}
	} else {
		var r run
		if *status >= 0 {
			r = check(*label, *status)
		} else {
			r = read(os.Stdin, *label, rules{strict: os.Getenv("SHOAL_TEST_STRICT") != "", want: strings.Fields(*want)})
		}
		ok, err = r.Failed == 0, appendRun(*file, r)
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

func read(in io.Reader, label string, must rules) run {
	c := run{Label: label}
	out := map[string][]string{}
	skips := map[string]int{} // by reason
	type timed struct {
		name    string
		elapsed float64
	}
	var slow []timed
	sc := bufio.NewScanner(in)
	sc.Buffer(make([]byte, 1<<20), 16<<20)
	failedIn := map[string]bool{}
	begun := map[string]bool{} // tests and packages that have not ended
	for sc.Scan() {
		var e event
		if err := json.Unmarshal(sc.Bytes(), &e); err != nil {
			fmt.Println(sc.Text()) // not of go test: shown as it is
			continue
		}
		key := e.Package + " " + e.Test
		switch e.Action {
		case "start", "run":
			begun[key] = true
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
				mark := map[string]string{"pass": "ok  ", "fail": "FAIL", "skip": "-   "}[e.Action]
				fmt.Printf("%s %-5s %6.1fs  %s\n", mark, label, e.Elapsed, e.Package)
				if e.Action == "fail" && !failedIn[e.Package] {
					c.Failed++ // the package itself: a panic, a leak, a time-out
					fmt.Print(strings.Join(out[key], ""))
				}
				continue
			}
			if e.Elapsed >= slowTest && !strings.Contains(e.Test, "/") {
				slow = append(slow, timed{e.Test, e.Elapsed})
			}
			test := strings.TrimPrefix(key, module)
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
				c.Failures = append(c.Failures, test+"\n"+strings.Join(out[key][:min(len(out[key]), repeated)], ""))
			case "skip":
				said := strings.Join(out[key], "")
				allowed := findAllowed(label, test, said)
				if allowed == nil && must.strict {
					c.Failed++
					fmt.Printf("\n=== SKIPPED %s, which internal/tools/testsum/skips.go doesn't list\n%s\n", key, said)
					break
				}
				c.Skipped++
				if allowed == nil || !allowed.optional {
					c.Deferred = append(c.Deferred, test)
				}
				if allowed != nil {
					skips[allowed.reason]++
				} else {
					skips[test+": "+lastMessage(out[key])]++
				}
			}
			delete(out, key)
		}
	}
	// What was killed, or whose machine was, has no end: that is one.
	for _, key := range slices.Sorted(maps.Keys(begun)) {
		c.Failed++
		fmt.Printf("\n=== DID NOT END %s\n%s\n", key, strings.Join(out[key], ""))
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
	for _, reason := range slices.Sorted(maps.Keys(skips)) {
		fmt.Printf("skip %s %4d  %s\n", label, skips[reason], reason)
	}
	slices.SortFunc(slow, func(a, b timed) int { return cmp.Compare(b.elapsed, a.elapsed) })
	for _, t := range slow[:min(len(slow), slowest)] {
		fmt.Printf("slow %s %6.1fs  %s\n", label, t.elapsed, t.name)
	}
	return c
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
