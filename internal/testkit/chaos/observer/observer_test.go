package observer

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

func matches(err error, want string) bool {
	return (err == nil) == (want == "") && strings.Contains(fmt.Sprint(err), want)
}

func TestClaims(t *testing.T) {
	two := Claim{Versions: []string{"new"}, Min: 2, Max: 2}
	on := func(version string, nodes ...string) (ps []Process) {
		for _, n := range nodes {
			ps = append(ps, Process{Version: version, Node: n})
		}
		return ps
	}
	from := func(version string, hosts ...string) (as []Answer) {
		for _, h := range hosts {
			as = append(as, Answer{From: "a", Host: h, Version: version})
		}
		return as
	}
	right, silence := on("new", "a", "b"), []Answer{{From: "a", Err: errors.New("refused")}}
	for name, c := range map[string]struct {
		claim        Claim
		sight        Sight
		stale, unmet string
	}{
		"as claimed":           {two, Sight{right, from("new", "x", "y", "x"), nil}, "", ""},
		"old answer":           {two, Sight{right, from("old", "x"), []string{"c"}}, "a client on a gets old from x", ""},
		"old process":          {two, Sight{append(on("old", "c"), right...), nil, nil}, "c runs old", "3 processes"},
		"old process, away":    {two, Sight{append(on("old", "c"), right...), nil, []string{"c"}}, "", ""},
		"surplus answer":       {two, Sight{right, from("new", "x", "y", "z"), []string{"c"}}, "", "3 replicas answer"},
		"missing":              {two, Sight{right[:1], nil, nil}, "", "1 processes"},
		"silent":               {two, Sight{right, silence, nil}, "", "no answer"},
		"silent, all are away": {two, Sight{on("new", "c", "c"), silence, []string{"c"}}, "", ""},
		"crashing":             {Claim{Versions: []string{"new"}, Unsteady: true}, Sight{right, silence, nil}, "", ""},
		"removed":              {Claim{}, Sight{nil, silence, nil}, "", ""},
		"removed, but answers": {Claim{}, Sight{nil, from("new", "x"), []string{"c"}}, "gets new", "1 replicas answer"},
		"drained":              {Claim{Versions: []string{"new"}, Max: 2, Drained: "b"}, Sight{right, nil, nil}, "", "b is drained"},
	} {
		if stale, unmet := c.claim.Stale(c.sight), c.claim.Unmet(c.sight); !matches(stale, c.stale) || !matches(unmet, c.unmet) {
			t.Errorf("%s: got %v and %v, want %q and %q", name, stale, unmet, c.stale, c.unmet)
		}
	}
}

func TestWriters(t *testing.T) {
	const first = "1000000000 start db-1 db-1-aaa net:[1] 1000000000\n5000000000 write db-1 db-1-aaa net:[1] 1000000000\n"
	for rest, want := range map[string]string{
		"6000000000 write db-1 db-1-bbb net:[2] 5500000000\n": "",
		"6000000000 write db-1 db-2-bbb net:[2] 2000000000\n": "",
		"6000000000 write db-2 db-1-bbb net:[2] 2000000000\n": "",
		"6000000000 write db-1 db-1-bbb net:[2] 2":            "",
		"6000000000 write db-1 db-1-bbb net:[2] 2000000000\n": "db-1-aaa and db-1-bbb both wrote for 3s",
		"3000000000 write db-1 db-1-aaa net:[2] 2000000000\n": "db-1-aaa and db-1-aaa both wrote for 1s",
	} {
		file := filepath.Join(t.TempDir(), "journal")
		if err := os.WriteFile(file, []byte(first+rest), 0o600); err != nil {
			t.Fatal(err)
		}
		runs, err := Journal(file).Runs("db-1")
		if got := Overlap(runs); err != nil || !matches(got, want) {
			t.Errorf("with %q: got %v and %v, want %q", rest, err, got, want)
		}
	}
}
