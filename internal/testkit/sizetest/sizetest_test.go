package sizetest

import (
	"fmt"
	"os"
	"strings"
	"testing"
)

// failures collects what Check reports.
type failures struct {
	testing.TB
	texts []string
}

func (f *failures) Errorf(format string, args ...any) {
	f.texts = append(f.texts, fmt.Sprintf(format, args...))
}

func TestWrappersAndRaises(t *testing.T) {
	t.Chdir(t.TempDir())
	const source = `package p
func (w wrapper) b() {}
type Big struct{ x int }
func (b *Big) a() { for {} }
type wrapper struct{ b *Big }
type own struct{ b *Big; y int }
func (o own) c() {}
`
	if err := os.WriteFile("p.go", []byte(source), 0o600); err != nil {
		t.Fatal(err)
	}
	for want, raises := range map[string][]Raise{
		"has 2 methods of Big, and may have 1": nil,
		"":                                     {{"methods of Big", 1, "b"}},
		"has no reason":                        {{"methods of Big", 1, ""}},
		"no limit of methods of Small":         {{"methods of Big", 1, "b"}, {"methods of Small", 1, "c"}},
	} {
		f := &failures{TB: t}
		Check(f, Limits{Types: []Type{{Name: "Big", Methods: 1}}, Raises: raises})
		if got := strings.Join(f.texts, "; "); (got == "") != (want == "") || !strings.Contains(got, want) {
			t.Errorf("%v: got %q, want %q", raises, got, want)
		}
	}
}

func TestBranchesCountAndLinesDoNot(t *testing.T) {
	t.Chdir(t.TempDir())
	const source = `package p
var v = func() { if a && b || c+d > 0 {} else if e {} else {} } // 4
func f() {
	for range 3 { for {} }                // 2
	switch { case a, b: case c: default: } // 2
	switch x.(type) { case int: }          // 1
	select { case <-c: default: }          // 1
}
`
	for name, text := range map[string]string{"p.go": source + strings.Repeat("// a comment\n", 100), "p_test.go": source} {
		if err := os.WriteFile(name, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	for most, want := range map[int]string{10: "", 9: "the package has 10 branches, and may have 9: split it"} {
		f := &failures{TB: t}
		Check(f, Limits{Branches: most, Advice: "split it"})
		if got := strings.Join(f.texts, "; "); got != want {
			t.Errorf("a limit of %d: got %q, want %q", most, got, want)
		}
	}
}
