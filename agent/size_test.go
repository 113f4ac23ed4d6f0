package agent

import (
	"go/ast"
	"go/parser"
	"go/token"
	"go/types"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

// The limits that keep features out of this package. Don't raise them for a feature.
const (
	maxLines         = 3000 // of the package, without tests
	maxMemberMethods = 36
	maxAgentMethods  = 43
)

const sizeAdvice = "put the feature and its state into a package below agent/internal, and only connect it in " +
	`parts.go: see "Add a feature to the agent" in CONTRIBUTING.md`

// TestPackageStaysSmall counts the package's lines and the methods of its central types. The methods of a type that
// only wraps one of them count, too, and so do functions that take one.
func TestPackageStaysSmall(t *testing.T) {
	names, err := filepath.Glob("*.go")
	if err != nil {
		t.Fatal(err)
	}
	lines, methods := 0, map[string]int{}
	for _, name := range names {
		if strings.HasSuffix(name, "_test.go") {
			continue
		}
		fset := token.NewFileSet()
		f, err := parser.ParseFile(fset, name, nil, parser.SkipObjectResolution)
		if err != nil {
			t.Fatal(err)
		}
		lines += fset.File(f.Pos()).LineCount()
		for _, d := range f.Decls {
			if fn, ok := d.(*ast.FuncDecl); ok {
				methods[centralType(fn)]++
			}
		}
	}
	for _, c := range []struct {
		what      string
		has, most int
	}{
		{"lines", lines, maxLines},
		{"methods of member", methods["member"], maxMemberMethods},
		{"methods of Agent", methods["Agent"], maxAgentMethods},
	} {
		t.Logf("%d %s", c.has, c.what)
		if c.has == 0 {
			t.Errorf("found no %s: update this test", c.what)
		} else if c.has > c.most {
			t.Errorf("package agent has %d %s, and may have %d: %s", c.has, c.what, c.most, sizeAdvice)
		}
	}
}

// centralType returns the central type that a function has as its receiver or as a parameter, or "".
func centralType(fn *ast.FuncDecl) string {
	central := map[string]string{"member": "member", "sources": "member", "Agent": "Agent", "localAPI": "Agent"}
	fields := fn.Type.Params.List
	if fn.Recv != nil {
		fields = slices.Concat(fn.Recv.List, fields)
	}
	for _, f := range fields {
		if name := central[strings.TrimPrefix(types.ExprString(f.Type), "*")]; name != "" {
			return name
		}
	}
	return ""
}
