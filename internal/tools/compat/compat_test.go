package main

import (
	"maps"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/shoalnet/shoal/internal/testkit/needtest"
)

type files = map[string]string

// module returns a tree of the module example.com/m. Go files get their package clause from their directory.
func module(t *testing.T, content files) *tree {
	t.Helper()
	dir := t.TempDir()
	all := files{"go.mod": "module example.com/m\n\ngo 1.27\n"}
	maps.Copy(all, content)
	for name, text := range all {
		if strings.HasSuffix(name, ".go") {
			text = "package " + filepath.Base(filepath.Dir(name)) + "\n" + text
		}
		path := filepath.Join(dir, name)
		if err := os.MkdirAll(filepath.Dir(path), 0o755); err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(path, []byte(text), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	return newTree(dir)
}

func namesOf(t *testing.T, content files) string {
	t.Helper()
	list, err := module(t, content).names("./...")
	if err != nil {
		t.Fatal(err)
	}
	return list
}

// expect fails unless err has the text want, or is nil if want is empty.
func expect(t *testing.T, err error, want string) {
	t.Helper()
	if (err == nil) != (want == "") || err != nil && !strings.Contains(err.Error(), want) {
		t.Errorf("got error %v, want %q", err, want)
	}
}

func TestCompare(t *testing.T) {
	p := func(source string) files { return files{"p/p.go": source} }
	// via returns the package p, which imports the package in.
	via := func(source, in string) files {
		return files{"p/p.go": `import "example.com/m/p/internal/in"; ` + source, "p/internal/in/in.go": in}
	}
	generated := func(methods string) files {
		return files{"api/shoal/v1/shoalv1connect/c.go": "type ControlClient interface{" + methods + "}"}
	}
	const thing = "type T struct{ A int }; func (*T) M(T) {}; "
	const atomic = `import "sync/atomic"; `
	for _, c := range []struct {
		name     string
		old, now files
		want     string
	}{
		{"additions", p(thing), p("type T struct{ A, B int }; func (*T) M(T) {}; func (T) N() {}; var V T"), ""},
		{"removed name", p("func F() {}; func G() {}"), p("func G() {}"), "p.F: removed"},
		{"removed package", files{"p/p.go": "var V int", "q/r/r.go": "var V int"}, p("var V int"), "q/r.V: removed"},
		{"signature", p("func F(int) {}"), p("func F(int, string) {}"), "p.F: changed from func(int) to func(int, s"},
		{"variadic", p("func F(...int) {}"), p("func F([]int) {}"), "p.F: changed"},
		{"receiver", p("type T int; func (T) M() {}"), p("type T int; func (*T) M() {}"), "p.T.M: removed"},
		{"channel", p("var C chan int"), p("var C <-chan int"), "p.C: changed"},
		{"value", p("const C = 1.0 / 3"), p("const C = 1.0 / 4"), "p.C: value changed"},
		{"kind of constant", p("const C = 'a'"), p("const C = 97"), "p.C: changed"},
		{"interface", p("type I interface{ M() }"), p("type I interface{ M(); N() }"), "p.I.N: added"},
		{"sealed interface", p("type I interface{ m() }"), p("type I interface{ m(); N() }"), ""},
		{"implementation", p("type I interface{ m() }; type T int; func (T) m() {}"),
			p("type I interface{ m() }; type T int"), "p.T: no longer implements p.I"},
		{"comparable", p("type T struct{ a int }"), p("type T struct{ a []int }"), "p.T: old is comparable"},
		{"promoted field", p("type e struct{ A int }; type T struct{ e }"), p("type T struct{}"), "p.T.A: removed"},
		{"field into embedded struct", p("type T struct{ A int }"), p("type e struct{ A int }; type T struct{ e }"),
			"p.T.A: removed"},
		{"promoted method", p(atomic + "type T struct{ b }; type b = atomic.Bool"), p("type T struct{}"),
			"Load: removed"},
		{"constraint", p("func F[T any](T) {}"), p("func F[T comparable](T) {}"), "p.F_constraints: changed"},
		{"foreign type", p(atomic + "var V atomic.Int32"), p(atomic + "var V atomic.Int64"),
			"p.V: changed from atomic.Int32 to atomic.Int64"},
		{"foreign type's argument", p(atomic + "var V atomic.Pointer[int]"), p(atomic + "var V atomic.Pointer[bool]"),
			"p.V: changed"},

		{"moved", p(thing + "type U struct{ T }; func F(T) {}"),
			via("type T = in.T; type U struct{ T }; func F(in.T) {}", thing), ""},
		{"moved and renamed", p("type T struct{ A int }"), via("type T = in.X", "type X struct{ A int }"), ""},
		{"moved generic", p("type T[E any] struct{ A E }; var V T[int]"),
			via("type T[E any] = in.T[E]; var V T[int]", "type T[E any] struct{ A E }"), ""},
		{"moved generic without field", p("type T[E any] struct{ A E }"),
			via("type T[E any] = in.T[E]", "type T[E any] struct{}"), "p.T.A: removed"},
		{"moved without field", p(thing), via("type T = in.T", "type T struct{}; func (*T) M(T) {}"), "p.T.A: removed"},
		{"moved without method", p(thing), via("type T = in.T", "type T struct{ A int }"), "(*p.T).M: removed"},
		{"moved interface", p("type I interface{}"), via("type I = in.I", "type I interface{ M() }"), ".I.M: added"},
		{"copied", p(thing + "func F(T) {}"), via(thing+"func F(in.T) {}", thing), "p.F: changed"},
		{"behind an alias", via("type T = in.T", thing), via("type T = in.T", "type T struct{ A int }"), "M: removed"},
		{"internal name", via("type T = in.T", thing+"var V int"), via("type T = in.T", thing), ""},

		{"new call", generated("A()"), generated("A(); B()"), ""},
		{"removed call", generated("A(); B()"), generated("A()"), "ControlClient.B: removed"},
		{"changed call", generated("A()"), generated("A(int)"), "ControlClient.A: changed"},
		{"empty list", p(""), p("var V int"), "it is empty"},
	} {
		t.Run(c.name, func(t *testing.T) {
			t.Parallel()
			expect(t, compare(namesOf(t, c.old), namesOf(t, c.now), nil), c.want)
		})
	}
}

func TestExceptions(t *testing.T) {
	old, now := namesOf(t, files{"p/p.go": "var A, B, C int"}), namesOf(t, files{"p/p.go": "var C int"})
	expect(t, compare(old, now, []string{"p.A: removed", "p.B: removed"}), "")
	expect(t, compare(old, now, []string{"p.A: removed"}), "p.B: removed")
	expect(t, compare(old, now, []string{"p.A: removed", "p.B: removed", "p.C: removed"}), `"p.C: removed" is stale`)
}

// TestOtherPackages: of a package that isn't promised, only what a promised name leads to counts.
func TestOtherPackages(t *testing.T) {
	names := func(other string) string {
		list, err := module(t, files{"p/p.go": `import "example.com/m/q"; var V q.T`, "q/q.go": other}).names("./p")
		if err != nil {
			t.Fatal(err)
		}
		return list
	}
	old := names("type T struct{ A int }; func F() {}")
	expect(t, compare(old, names("type T struct{ A int }"), nil), "")
	expect(t, compare(old, names("type T struct{}"), nil), "T.A: removed")
}

func TestExceptionsAreDocumented(t *testing.T) {
	page, err := os.ReadFile("../../../CHANGELOG.md")
	if err != nil {
		t.Fatal(err)
	}
	for _, e := range accepted() {
		name, _, whole := strings.Cut(e, ":")
		want := "`" + name
		if whole {
			want += "`"
		}
		if !strings.Contains(string(page), want) {
			t.Errorf("CHANGELOG.md doesn't list %s", name)
		}
	}
}

func TestBuilds(t *testing.T) {
	m := module(t, files{
		"p/p.go":       `import "example.com/m/q"; var _ = q.F`,
		"q/q.go":       "func F() { onLinux() }",
		"q/q_linux.go": "func onLinux() {}",
		"r/r_linux.go": "",
	})
	expect(t, m.builds("linux/arm64", []string{"./..."}), "")
	expect(t, m.builds("darwin/arm64", []string{"./p"}), "undefined: onLinux")
	expect(t, m.builds("darwin/arm64", []string{"./r"}), "build constraints exclude all Go files")
	expect(t, m.builds("darwin/arm64", []string{"./gone"}), "directory not found")
}

func TestInstallable(t *testing.T) {
	const mod = "module example.com/m\ngo 1.27\n"
	const embeds = "import _ \"embed\"\n//go:embed page.html\nvar s string"
	for _, c := range []struct {
		name  string
		extra files
		want  string
	}{
		{"good", nil, ""},
		{"replace", files{"go.mod": mod + "replace example.com/a => example.com/b v1.0.0\n"}, "replace or exclude"},
		{"exclude", files{"go.mod": mod + "exclude example.com/a v1.0.0\n"}, "replace or exclude"},
		{"ignored file", files{".gitignore": "*.html\n"}, "needs main/page.html"},
		{"file name", files{"a:b": ""}, "a:b"},
		{"names that differ in case", files{"a": "", "A": ""}, "collision"},
	} {
		t.Run(c.name, func(t *testing.T) {
			t.Parallel()
			needtest.Programs(t, "git")
			content := files{"main/page.html": "", "main/main.go": embeds}
			maps.Copy(content, c.extra)
			m := module(t, content)
			if _, err := m.run(nil, "git", "init"); err != nil {
				t.Fatal(err)
			}
			expect(t, m.installable("./main"), c.want)
		})
	}
}
