package serviceflags_test

import (
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"io/fs"
	"os"
	"reflect"
	"regexp"
	"slices"
	"strings"
	"testing"

	"google.golang.org/protobuf/proto"

	"github.com/shoalnet/shoal/api"
	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/internal/feature/docker"
	"github.com/shoalnet/shoal/spec"
)

// repository is the root of the module.
var repository = os.DirFS("../../../..")

func checkAPI(t *testing.T) func(field) string {
	sent, w := full(), &shoalv1.ServiceSpec{}
	bytes, err := proto.Marshal(api.ServiceSpec(sent))
	if err == nil {
		err = proto.Unmarshal(bytes, w)
	}
	if err != nil {
		t.Fatal(err)
	}
	got, err := api.ToServiceSpec(w)
	if err != nil {
		t.Fatal(err)
	}
	return func(f field) string {
		if f.value(got) == f.value(sent) {
			return ""
		}
		return fmt.Sprintf("the API loses it: add it to message %s in api/shoal/v1/shoal.proto, and run 'make generate'.\n"+
			"\tA struct, a pointer or an address also needs a line each way in api/conv.go.", f.owner.Name())
	}
}

// checkClone clears a field in a clone, and looks at the original.
func checkClone(f field) string {
	original := full()
	clone, was := original.Clone(), f.value(original)
	copied := f.value(clone) == was
	for _, v := range f.places(&clone) {
		if v = reflect.Indirect(v); v.Kind() == reflect.Slice || v.Kind() == reflect.Map {
			v.Clear()
		} else if v.IsValid() {
			v.SetZero()
		}
	}
	if copied && f.value(original) == was {
		return ""
	}
	return fmt.Sprintf("a clone shares it with the original: copy it in the function that clones spec.%s", f.owner.Name())
}

// storedFields returns the list of the fields in the Raft log. The tests of internal/state check its levels.
func storedFields(t *testing.T) string {
	text, err := fs.ReadFile(repository, "internal/state/testdata/fields.txt")
	if err != nil {
		t.Fatal(err)
	}
	return string(text)
}

func checkStore(t *testing.T, f field, listed string) string {
	kept := f.value(throughJSON(t, full())) == f.value(full())
	if kept && strings.Contains(listed, fmt.Sprintf(" %s.%s ", f.owner, f.jsonName())) {
		return ""
	}
	return fmt.Sprintf(`it is not listed as stored: give it the tags json:"NAME,omitempty" and level:"N" in spec.%s,`+
		"\n\tand run 'SHOAL_UPDATE=1 go test -run TestStoredFields ./internal/state'.", f.owner.Name())
}

// checkDocker lets a client of Docker's API read services that have the field, and post them as new ones.
func checkDocker(t *testing.T, f field, examples []example) string {
	var specs []spec.ServiceSpec
	for _, e := range examples {
		if e.sets(f) {
			specs = append(specs, e.after)
		}
	}
	for _, v := range plainValuesOf(f.Type) {
		specs = append(specs, f.with(t, examples[len(examples)-1].after, v))
	}
	shown := false
	for _, s := range specs {
		read := throughJSON(t, docker.FromServiceSpec(s))
		without := throughJSON(t, docker.FromServiceSpec(f.with(t, s, reflect.Zero(f.Type))))
		if reflect.DeepEqual(read, without) {
			continue
		}
		shown = true
		if posted, _, err := docker.ToServiceSpec(read); err == nil && f.value(posted) == f.value(s) {
			return ""
		}
	}
	if shown {
		return "Docker's API shows it, and loses it when it is posted: read it in ToServiceSpec or toTask in internal/feature/docker/spec.go."
	}
	return "Docker's API doesn't show it: in internal/feature/docker/spec.go, write it in serviceSpec or taskSpec, " +
		"and read it in ToServiceSpec or toTask."
}

// actors are the folders whose code acts on a service's settings.
var actors = []string{"agent", "internal/control", "internal/state", "internal/plane", "internal/runtime", "internal/feature/volumes", "spec", "vip"}

// carrierRE matches the names of the functions that only check, copy or parse settings.
var carrierRE = regexp.MustCompile(`(?i)^(validate|clone|parse|onlyImages|isZero)`)

// actingCode returns the names that the code of the actors selects, as in x.Name.
func actingCode(t *testing.T) map[string]bool {
	names := map[string]bool{}
	collect := func(n ast.Node) bool {
		if s, ok := n.(*ast.SelectorExpr); ok {
			names[s.Sel.Name] = true
		}
		fn, ok := n.(*ast.FuncDecl)
		return !ok || !carrierRE.MatchString(fn.Name.Name)
	}
	for _, dir := range actors {
		err := fs.WalkDir(repository, dir, func(path string, _ fs.DirEntry, err error) error {
			if err != nil || !strings.HasSuffix(path, ".go") || strings.HasSuffix(path, "_test.go") {
				return err
			}
			text, err := fs.ReadFile(repository, path)
			if err != nil {
				return err
			}
			file, err := parser.ParseFile(token.NewFileSet(), path, text, parser.SkipObjectResolution)
			if err == nil {
				ast.Inspect(file, collect)
			}
			return err
		})
		if err != nil {
			t.Fatal(err)
		}
	}
	return names
}

// checkEffect finds a field that no code uses. Only a test of the setting itself shows that the effect is right.
func checkEffect(f field, used map[string]bool) string {
	if used[f.Name] {
		return ""
	}
	where := "internal/state, or the package of its plane"
	if slices.ContainsFunc([]string{"Task.Container", "Task.Resources"}, f.in) {
		where = "internal/runtime/container/spec.go or limits.go"
	} else if f.in("Task") {
		where = "internal/runtime/container and internal/runtime/process"
	}
	return "no code acts on it: use it in " + where + "."
}
