package sizetest

import (
	"fmt"
	"os"
	"strings"
	"testing"
)

type recorder struct {
	testing.TB
	errors string
}

func (r *recorder) Errorf(format string, args ...any) { r.errors += fmt.Sprintf(format, args...) }

func TestCheck(t *testing.T) {
	const source = `package p
type big struct { a, b int; other }
func (*big) method() {}
func (wrapper) method() {}
func takes(int, *big) {}
func (other) method() {}
`
	t.Chdir(t.TempDir())
	for _, name := range []string{"p.go", "p_test.go"} {
		if err := os.WriteFile(name, []byte(source), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	big := func(methods, fields int) []Type { return []Type{{"big", methods, fields, []string{"wrapper"}}} }
	for want, limits := range map[string]Limits{
		"":                 {Lines: 6, Types: big(3, 3)},
		"6 lines":          {Lines: 5},
		"3 methods of big": {Types: big(2, 3)},
		"3 fields of big":  {Types: big(3, 2)},
		"found no methods": {Types: []Type{{Name: "renamed"}}},
	} {
		r := &recorder{TB: t}
		if Check(r, limits); !strings.Contains(r.errors, want) || want == "" && r.errors != "" {
			t.Errorf("%+v: got %q, want %q", limits, r.errors, want)
		}
	}
}
