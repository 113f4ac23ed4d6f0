package main

import (
	"bytes"
	"encoding/json"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// TestWhatDoesNotEndHasFailed: a run that was killed says so of none of its tests.
func TestWhatDoesNotEndHasFailed(t *testing.T) {
	const whole = `{"Action":"start","Package":"p"}
{"Action":"run","Package":"p","Test":"TestA"}
{"Action":"pass","Package":"p","Test":"TestA","Elapsed":1}
{"Action":"run","Package":"p","Test":"TestB"}
{"Action":"skip","Package":"p","Test":"TestB"}
{"Action":"run","Package":"p","Test":"TestC"}
{"Action":"pass","Package":"p","Test":"TestC"}
{"Action":"pass","Package":"p","Elapsed":1}
`
	if c := read(strings.NewReader(whole), "x", rules{}); counts(c) != [3]int{2, 0, 1} {
		t.Errorf("%+v", c)
	}
	cut := strings.Join(strings.SplitAfter(whole, "\n")[:6], "")
	if c := read(strings.NewReader(cut), "x", rules{}); counts(c) != [3]int{1, 2, 1} { // TestC and the package
		t.Errorf("cut: %+v", c)
	}
}

// TestCrashIsInTheSummary, without the tests that only waited for their turn.
func TestCrashIsInTheSummary(t *testing.T) {
	r := read(strings.NewReader(`{"Action":"run","Package":"p","Test":"TestWaits"}
{"Action":"pause","Package":"p","Test":"TestWaits"}
{"Action":"run","Package":"p","Test":"TestCrashes"}
{"Action":"output","Package":"p","Test":"TestCrashes","Output":"SIGSEGV"}
`), "unit", rules{})
	results, _ := json.Marshal(r)
	var text strings.Builder
	ok, err := summarize(&text, bytes.NewReader(results), false)
	if got := text.String(); ok || err != nil || !strings.Contains(got, "TestCrashes (did not end)\nSIGSEGV") || strings.Contains(got, "TestWaits") {
		t.Errorf("passed: %t, %v:\n%s", ok, err, got)
	}
	if r.toRepeat() != "" {
		t.Errorf("it runs again: %s", r.toRepeat())
	}
}

func read(in io.Reader, label string, must rules) run { return follow(in, label, must, nil) }

// asRoot returns the rules of a strict run.
func asRoot(t *testing.T) rules {
	t.Helper()
	allowed, err := readSkips(tableFile)
	if err != nil {
		t.Fatal(err)
	}
	return rules{strict: true, allowed: allowed}
}

// counts returns how many tests passed, failed and were skipped.
func counts(r run) [3]int { return [3]int{r.Passed, r.Failed, r.Skipped} }

// oneTest returns what "go test -json" prints for a test that says message and ends with action.
func oneTest(pkg, test, action, message string) io.Reader {
	return strings.NewReader(fmt.Sprintf(`{"Action":"run","Package":%[1]q,"Test":%[2]q}
{"Action":"output","Package":%[1]q,"Test":%[2]q,"Output":%[4]q}
{"Action":%[3]q,"Package":%[1]q,"Test":%[2]q}
`, module+pkg, test, action, message))
}

func TestOnlyListedSkipsPass(t *testing.T) {
	for _, c := range []struct {
		label, pkg, test, message string
		listed                    bool
	}{
		{"e2e", "integration", "TestChaos", "takes minutes: runs in make test-long", true},
		{"long", "integration", "TestChaos", "takes minutes: runs in make test-long", false},
		{"unit", "internal/plane/ingress/nft", "TestBulk/ipvs", "missing: no IPVS in this kernel", true},
		{"vm", "internal/plane/ingress/nft", "TestBulk/ipvs", "missing: no IPVS in this kernel", false},
		{"unit", "internal/plane/ingress/nft", "TestBulk/nft", "missing: no IPVS in this kernel", false},
		{"e2e", "integration", "TestPodman", "podman is not installed", false},
		{"e2e", "integration", "TestUpgrade", "SKIPPED, and upgrades are NOT TESTED", false},
	} {
		want := [3]int{0, 1, 0}
		if c.listed {
			want = [3]int{0, 0, 1}
		}
		if got := counts(read(oneTest(c.pkg, c.test, "skip", c.message), c.label, asRoot(t))); got != want {
			t.Errorf("%+v: %v", c, got)
		}
	}
}

func TestSummarySaysWhatDidNotRun(t *testing.T) {
	user := rules{allowed: asRoot(t).allowed}
	_, out := summaryOf(t,
		read(oneTest("p", "TestA", "skip", "a_test.go:3: needs root"), "unit", user),
		read(oneTest("p", "TestB", "skip", "b_test.go:4: mount: operation not permitted"), "unit", user),
		read(oneTest("p", "TestC", "skip", "needs the program dig: runs in make test-full"), "unit", user),
		read(oneTest("p", "TestD", "skip", "d_test.go:5: no moon"), "unit", user),
		read(oneTest("p", "TestE", "skip", "slow: runs in make test-unit-long"), "unit", user),
		read(oneTest("p", "TestE", "pass", ""), "unit-long", user),
		run{Omitted: "the guest: make test-full"})
	const want = `
Not run:
  tests that need another program (1): make test-full
  tests that need root (2): run the same command as root
  tests with another reason (1): no moon
  the guest: make test-full

1 passed, 0 failed, 5 skipped
`
	if !strings.HasSuffix(out, want) {
		t.Error(out)
	}
}

func TestProgressSaysHowFar(t *testing.T) {
	t.Setenv("SHOAL_PROGRESS", t.TempDir())
	p := newProgress("unit", 3)
	follow(io.MultiReader(oneTest("a", "TestA", "pass", ""), oneTest("b", "TestB", "fail", ""), strings.NewReader(
		`{"Action":"pass","Package":"a"}`+"\n"+`{"Action":"start","Package":"c"}`)), "unit", rules{}, p)
	line, err := os.ReadFile(p.file)
	if want := "unit: 1 tests have passed and 1 have FAILED, 1 of 3 packages are done; now c\n"; string(line) != want {
		t.Errorf("got %q, %v", line, err)
	}
}

func TestSelectionMustMatch(t *testing.T) {
	if r := read(oneTest("p", "TestA", "pass", ""), "vm", rules{want: []string{"TestA", "TestB"}}); r.Failed != 1 {
		t.Errorf("a named test is missing: %+v", r)
	}
	if r := read(strings.NewReader(`{"Action":"pass","Package":"p"}`), "vm", rules{}); r.Failed != 1 {
		t.Errorf("no test ran: %+v", r)
	}
}

func TestEveryTestRunsSomewhere(t *testing.T) {
	file := filepath.Join(t.TempDir(), "results")
	add := func(label string, events io.Reader) {
		if err := appendRun(file, read(events, label, asRoot(t))); err != nil {
			t.Fatal(err)
		}
	}
	summary := func(complete bool) (bool, string) {
		results, err := os.ReadFile(file)
		if err != nil {
			t.Fatal(err)
		}
		var out strings.Builder
		ok, err := summarize(&out, bytes.NewReader(results), complete)
		if err != nil {
			t.Fatal(err)
		}
		return ok, out.String()
	}
	add("e2e", oneTest("integration", "TestA", "pass", ""))
	add("e2e", oneTest("integration", "TestB", "skip", "takes minutes"))
	add("unit", oneTest("internal/feature/stack", "TestRecord", "skip", "only with -record"))
	if ok, out := summary(false); !ok || !strings.Contains(out, "1 passed, 0 failed, 2 skipped") {
		t.Errorf("make test: %t %s", ok, out)
	}
	if ok, out := summary(true); ok || !strings.Contains(out, "RAN IN NO SUITE integration TestB") {
		t.Errorf("TestB never ran: %t %s", ok, out)
	}
	add("long", oneTest("integration", "TestB", "pass", ""))
	if ok, out := summary(true); !ok {
		t.Errorf("all ran: %s", out)
	}
}

// summaryOf returns the verdict and the text of a summary.
func summaryOf(t *testing.T, runs ...run) (bool, string) {
	var results, out bytes.Buffer
	for _, r := range runs {
		if err := json.NewEncoder(&results).Encode(r); err != nil {
			t.Fatal(err)
		}
	}
	ok, err := summarize(&out, &results, false)
	if err != nil {
		t.Fatal(err)
	}
	return ok, out.String()
}

func TestSecondRunLabelsAFailure(t *testing.T) {
	excused["p/q TestExcused"] = "a known cause"
	defer delete(excused, "p/q TestExcused")
	for _, c := range []struct {
		test, second, label string
		ok                  bool
	}{
		{"TestA", "fail", "fails", false},
		{"TestA", "pass", "unsteady", false},
		{"TestExcused", "fail", "fails", false},
		{"TestExcused", "skip", "no second result", false},
		{"TestExcused", "pass", "unsteady, excused: a known cause", true},
	} {
		first := read(io.MultiReader(oneTest("p/q", c.test+"/sub", "fail", "the cause"), oneTest("p/q", c.test, "fail", "")), "unit", rules{})
		if got := first.toRepeat(); got != "p/q "+c.test+"\n" {
			t.Errorf("%+v: repeats %q", c, got)
		}
		second := read(oneTest("p/q", c.test, c.second, "another cause"), "unit", rules{})
		second.Second = true
		ok, out := summaryOf(t, first, second)
		end := map[bool]string{false: "0 passed, 2 failed, 0 skipped\n", true: "2 passed, 0 failed, 0 skipped\n"}[c.ok]
		if ok != c.ok || !strings.Contains(out, "FAILED in unit: p/q "+c.test+"/sub ("+c.label+")\nthe cause") || !strings.HasSuffix(out, end) {
			t.Errorf("%+v: %t: %s", c, ok, out)
		}
	}
}

func TestSummaryEndsWithTheFirstMessages(t *testing.T) {
	_, out := summaryOf(t, run{Label: "e2e", Failed: 2, Failures: []failure{
		{Test: "p TestA/sub", Output: "    a_test.go:9: got 1\n    a log\n--- FAIL: TestA/sub (1s)\n"},
		{Test: "p TestA", Output: "--- FAIL: TestA (1s)\n"},
	}})
	if !strings.Contains(out, "of each failure\np TestA/sub: a_test.go:9: got 1\n\ne2e ") {
		t.Error(out)
	}
}

func TestFewTestsAreExcused(t *testing.T) {
	if len(excused) > 3 {
		t.Errorf("%d tests are excused, and 3 may be: mend one first", len(excused))
	}
}

func TestSummaryHasTimes(t *testing.T) {
	events := `{"Action":"pass","Package":"old","Test":"TestCached","Elapsed":99}
{"Action":"output","Package":"old","Output":"ok  \told\t(cached)\n"}
{"Action":"pass","Package":"old"}
`
	for i := range 30 {
		events += fmt.Sprintf(`{"Action":"pass","Package":"p","Test":"Test%d","Elapsed":%[1]d}`+"\n", i)
	}
	_, out := summaryOf(t, run{Compiling: 50}, read(strings.NewReader(events), "unit", rules{}), run{Compiling: 15})
	if !strings.HasPrefix(out, "slow   29.0s  unit      p Test29\n") || !strings.Contains(out, "p Test10\ncompiling took 1:05 min\n") {
		t.Error(out)
	}
}

func TestExcerptHasBothEnds(t *testing.T) {
	output := []string{"=== RUN   TestA\n", "a_test.go:9: got 1\n"}
	for range 100 {
		output = append(output, "a log\n")
	}
	got := excerpt(append(output, "FAIL: a.txtar:18\n"))
	if !strings.HasPrefix(got, "a_test.go:9: got 1\n") || !strings.HasSuffix(got, "FAIL: a.txtar:18\n") || strings.Count(got, "\n") != 15 {
		t.Errorf("got:\n%s", got)
	}
}
