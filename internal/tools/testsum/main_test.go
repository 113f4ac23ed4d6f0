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
		{"unit", "ingress/nft", "TestBulk/ipvs", "missing: no IPVS in this kernel", true},
		{"vm", "ingress/nft", "TestBulk/ipvs", "missing: no IPVS in this kernel", false},
		{"unit", "ingress/nft", "TestBulk/nft", "missing: no IPVS in this kernel", false},
		{"e2e", "integration", "TestPodman", "podman is not installed", false},
		{"e2e", "integration", "TestUpgrade", "SKIPPED, and upgrades are NOT TESTED", false},
	} {
		want := [3]int{0, 1, 0}
		if c.listed {
			want = [3]int{0, 0, 1}
		}
		if got := counts(read(oneTest(c.pkg, c.test, "skip", c.message), c.label, rules{strict: true})); got != want {
			t.Errorf("%+v: %v", c, got)
		}
	}
	for _, a := range allowedSkips {
		if a.message == "" || a.reason == "" {
			t.Errorf("%+v lacks a message or a reason", a)
		}
		findAllowed("", "", a.message) // panics for a wrong pattern
		matches(a.tests, "")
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
		if err := appendRun(file, read(events, label, rules{strict: true})); err != nil {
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
	add("unit", oneTest("stack", "TestRecord", "skip", "only with -record"))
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

func TestSummaryRepeatsFailures(t *testing.T) {
	results, err := json.Marshal(read(oneTest("p", "TestA", "fail", "the cause"), "unit", rules{}))
	if err != nil {
		t.Fatal(err)
	}
	var out strings.Builder
	ok, err := summarize(&out, bytes.NewReader(results), false)
	if ok || err != nil || !strings.Contains(out.String(), "FAILED in unit: p TestA\nthe cause") {
		t.Errorf("%t, %v: %s", ok, err, &out)
	}
}
