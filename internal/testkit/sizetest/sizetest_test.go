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
func (b *Big) a() {}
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
