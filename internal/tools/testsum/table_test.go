package main

import (
	"cmp"
	"fmt"
	"os"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
)

const (
	repo      = "../../../"
	tableFile = repo + "scripts/suites.txt"
)

// suite is a row of that kind, with the words of its first line.
type suite struct {
	row
	tier, minutes, runs string
}

func table(t *testing.T) (suites []suite, sets map[string]row) {
	t.Helper()
	rows, err := readTable(tableFile)
	if err != nil {
		t.Fatal(err)
	}
	sets = map[string]row{}
	for _, r := range rows {
		switch r.kind {
		case "suite":
			words := append(strings.SplitN(r.rest, " ", 3), "", "")
			suites = append(suites, suite{r, words[0], words[1], words[2]})
		case "packages":
			sets[r.name] = r
		case "optional":
		default:
			t.Errorf("%s %s: unknown kind of row", r.kind, r.name)
		}
	}
	return suites, sets
}

func (r row) words(key string) []string { return strings.Fields(strings.Join(r.keys[key], " ")) }

func readFile(t *testing.T, file string) string {
	t.Helper()
	text, err := os.ReadFile(repo + file)
	if err != nil {
		t.Fatal(err)
	}
	return string(text)
}

func (r row) check(t *testing.T, sets map[string]row, keys ...string) {
	t.Helper()
	for key := range r.keys {
		if !slices.Contains(keys, key) {
			t.Errorf("%s: unknown key %s: use one of %s", r.name, key, keys)
		}
	}
	for _, set := range append(r.words("needs"), r.words("with")...) {
		if sets[set].name == "" {
			t.Errorf("%s: there is no set of packages %s", r.name, set)
		}
	}
}

// TestTableIsWhole finds what the scripts would silently ignore.
func TestTableIsWhole(t *testing.T) {
	suites, sets := table(t)
	for _, set := range sets {
		set.check(t, sets, "with", "debian", "other")
	}
	functions, seen := readFile(t, "scripts/suites.sh"), map[string]bool{}
	for _, s := range suites {
		s.check(t, sets, "needs", "tests", "except", "sample", "beside", "files", "paths", "due", "skip")
		name, _, _ := strings.Cut(s.name, ":")
		if seen[s.name] || !strings.Contains(functions, "\nsuite_"+name+"() ") {
			t.Errorf("%s is listed twice, or has no function in scripts/suites.sh", s.name)
		}
		seen[s.name] = true
		if !regexp.MustCompile(`^(quick|full|ci|slow|-) (\d+|-) (always|first)?$`).MatchString(s.tier + " " + s.minutes + " " + strings.Join(s.words("due"), " ")) {
			t.Errorf("%s has a wrong tier, minutes or due", s.name)
		}
		for _, dir := range s.words("except") {
			if _, err := os.Stat(repo + dir); err != nil {
				t.Error(err)
			}
		}
		for _, file := range s.words("files") {
			readFile(t, "integration/"+file+"_test.go")
		}
	}
	for _, m := range regexp.MustCompile(`(?m)^suite_(\S+)\(\)`).FindAllStringSubmatch(functions, -1) {
		if !seen[m[1]] {
			t.Errorf("scripts/suites.txt lacks the suite %s", m[1])
		}
	}
}

// markdown returns the manual's row of a suite.
func (s suite) markdown(all []suite) string {
	sum := 0
	for _, p := range all {
		if !strings.HasPrefix(p.name, s.name+":") || p.tier == "-" {
			continue
		}
		minutes, _ := strconv.Atoi(p.minutes) // TestTableIsWhole checks it
		sum += minutes
	}
	if s.minutes == "-" {
		s.minutes = strconv.Itoa(sum)
	}
	return fmt.Sprintf("| `%s` | %s | %s | %s |\n", s.name, cmp.Or(strings.Trim(s.tier, "-"), "–"), s.runs, s.minutes)
}

// TestManualHasTheTable compares the table of docs/design/testing.md with scripts/suites.txt. SHOAL_UPDATE=1 writes it.
func TestManualHasTheTable(t *testing.T) {
	const page, header = "docs/design/testing.md", "| suite | tier | runs | minutes |\n|---|---|---|---|\n"
	suites, _ := table(t)
	var want strings.Builder
	for _, s := range suites {
		if s.runs != "" {
			want.WriteString(s.markdown(suites))
		}
	}
	before, rest, found := strings.Cut(readFile(t, page), header)
	got, after, _ := strings.Cut(rest, "\n\n")
	switch {
	case !found:
		t.Fatalf("%s has no table that begins with\n%s", page, header)
	case got+"\n" == want.String():
	case os.Getenv("SHOAL_UPDATE") == "":
		t.Errorf("the table of suites in %s is out of date: run 'make generate'", page)
	default:
		if err := os.WriteFile(repo+page, []byte(before+header+want.String()+"\n"+after), 0o644); err != nil {
			t.Fatal(err)
		}
	}
}

func TestWrongSkipsAreRefused(t *testing.T) {
	for _, text := range []string{"  skip a ; b ; c ; d", "suite x\n  skip a ; b ; c", "suite x\n  skip ( ; b ; c ; d", "suite x\n  skip a ; b ;  ; d"} {
		file := t.TempDir() + "/table"
		if err := os.WriteFile(file, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
		if _, err := readSkips(file); err == nil {
			t.Errorf("no error for %q", text)
		}
	}
}
