package wordtest

import (
	"go/ast"
	"go/parser"
	"go/token"
	"io/fs"
	"maps"
	"os"
	"path"
	"regexp"
	"slices"
	"strings"
	"testing"
)

var tree = os.DirFS("../../..")

// notProduct matches the paths that may read messages: tests and tools, and the reader of older versions' messages.
var notProduct = regexp.MustCompile(`^(\.\w.*|integration|internal/feature/ui/web|internal/(lab|testkit|tools))$|` +
	`(test|testdata|_test\.go|\.pb\.go)$`)

const advice = `decide by a cause instead: see "Add a cause" in docs/design/extending.md`

func TestNoDecisionByWords(t *testing.T) {
	set, files, constants := token.NewFileSet(), map[string]*ast.File{}, Constants{}
	err := fs.WalkDir(tree, ".", func(name string, d fs.DirEntry, err error) error {
		skip := notProduct.MatchString(name)
		if err == nil && skip && d.IsDir() {
			return fs.SkipDir
		}
		if err != nil || skip || path.Ext(name) != ".go" {
			return err
		}
		source, err := fs.ReadFile(tree, name)
		if err != nil {
			return err
		}
		if files[name], err = parser.ParseFile(set, name, source, parser.SkipObjectResolution); err == nil {
			constants.Add(files[name])
		}
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	found := map[string]int{}
	for _, name := range slices.Sorted(maps.Keys(files)) {
		places := Find(files[name], constants)
		if found[name] = len(places); len(places) > allowed[name].places {
			for _, p := range places {
				t.Errorf("%s reads the words of a message (%d such places, %d allowed): %s",
					set.Position(p), len(places), allowed[name].places, advice)
			}
		}
	}
	for name, a := range allowed {
		if found[name] < a.places {
			t.Errorf("%s has %d places, and %d are allowed for %q: correct allowed_test.go", name, found[name], a.places, a.why)
		}
	}
}

// inScript matches TypeScript that searches or compares a message.
var inScript = regexp.MustCompile(strings.ReplaceAll(`MESSAGE\??\.(includes|startsWith|endsWith|indexOf|match|matchAll|search)\(|`+
	`MESSAGE [=!]== ".[^"]*[a-z]"|\.(test|exec)\([\w.?]*MESSAGE\)|\.(includes|startsWith|endsWith)\("[^"]*[a-z] [a-z]`,
	"MESSAGE", `\b(message|error|reason|hint|verdict|warning|title|summary)`))

func TestPageDecidesNotByWords(t *testing.T) {
	names, err := fs.Glob(tree, "internal/feature/ui/web/src/*.ts*")
	if err != nil || len(names) == 0 {
		t.Fatalf("no sources of the page: %v", err)
	}
	for _, name := range names {
		source, err := fs.ReadFile(tree, name)
		if err != nil {
			t.Fatal(err)
		}
		for _, code := range inScript.FindAll(source, -1) {
			t.Errorf("%s reads the words of a message with %s: %s", name, code, advice)
		}
	}
	for _, code := range []string{`task.message?.includes("x")`, `p.title === "No quorum"`, `/x/.test(e.error)`} {
		if !inScript.MatchString(code) {
			t.Errorf("%s would pass", code)
		}
	}
}

func TestFind(t *testing.T) {
	for code, want := range map[string]int{
		`strings.Contains(err.Error(), "busy")`:                    1,
		`strings.Contains(strings.ToLower(t.GetMessage()), name)`:  1,
		`m := client.Message(err); strings.HasPrefix(m, "exec")`:   1,
		`strings.Contains(c.Arg(cause.Detail), "image")`:           1,
		`strings.HasPrefix(s, waits)`:                              1,
		`_ = t.Status.Message == waits`:                            1,
		`_ = "node "+name+" is down" != e.Attributes["message"]`:   1,
		`switch m := err.Error(); m { case "gone": }`:              1,
		`re.FindStringSubmatch(f.Hint)`:                            1,
		`regexp.MustCompile("^no answer from (.*)")`:               1,
		`_ = t.Status.Message == "" || was.Message != now.Message`: 0,
		`strings.TrimSuffix(f.Message, ": ")`:                      0,
		`strings.HasPrefix(digest, "sha256:")`:                     0,
	} {
		f, err := parser.ParseFile(token.NewFileSet(), "", `package p; const waits = "waits for it"; func f() { `+code+` }`, 0)
		if err != nil {
			t.Fatal(err)
		}
		constants := Constants{}
		constants.Add(f)
		if got := len(Find(f, constants)); got != want {
			t.Errorf("%s has %d places, want %d", code, got, want)
		}
	}
}
