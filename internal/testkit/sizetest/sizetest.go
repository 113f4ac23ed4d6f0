// Package sizetest limits the size of a package and of its central types, so that new features get types of their own.
package sizetest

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

// Limits are those of one package, without its tests. A limit of 0 isn't checked.
type Limits struct {
	Lines  int
	Types  []Type
	Advice string // what to do instead of raising a limit
}

// Type has the limits of a struct. A function that takes the struct as a parameter counts as its method.
type Type struct {
	Name            string
	Methods, Fields int
	Wrappers        []string // types that only wrap it, and whose methods count as its own
}

// Check fails the test for each limit that the package in the working directory exceeds.
func Check(t testing.TB, l Limits) {
	t.Helper()
	s, err := measure(l.Types)
	if err != nil {
		t.Fatal(err)
	}
	check := func(what string, has, most int) {
		t.Helper()
		t.Logf("%d %s", has, what)
		if has == 0 {
			t.Errorf("found no %s: update this test", what)
		} else if most > 0 && has > most {
			t.Errorf("the package has %d %s, and may have %d: %s", has, what, most, l.Advice)
		}
	}
	check("lines", s.lines, l.Lines)
	for _, c := range l.Types {
		check("methods of "+c.Name, s.methods[c.Name], c.Methods)
		check("fields of "+c.Name, s.fields[c.Name], c.Fields)
	}
}

type size struct {
	lines           int
	methods, fields map[string]int // by type
}

func measure(central []Type) (size, error) {
	s := size{methods: map[string]int{}, fields: map[string]int{}}
	names, err := filepath.Glob("*.go")
	if err != nil {
		return s, err
	}
	for _, name := range names {
		if strings.HasSuffix(name, "_test.go") {
			continue
		}
		fset := token.NewFileSet()
		f, err := parser.ParseFile(fset, name, nil, parser.SkipObjectResolution)
		if err != nil {
			return s, err
		}
		s.lines += fset.File(f.Pos()).LineCount()
		ast.Inspect(f, func(n ast.Node) bool {
			switch n := n.(type) {
			case *ast.FuncDecl:
				s.methods[owner(n, central)]++
				return false
			case *ast.TypeSpec:
				if st, ok := n.Type.(*ast.StructType); ok {
					s.fields[n.Name.Name] = st.Fields.NumFields()
				}
			}
			return true
		})
	}
	return s, nil
}

// owner returns the first central type that a function has as its receiver or as a parameter, or "".
func owner(fn *ast.FuncDecl, central []Type) string {
	fields := fn.Type.Params.List
	if fn.Recv != nil {
		fields = slices.Concat(fn.Recv.List, fields)
	}
	for _, f := range fields {
		name := strings.TrimPrefix(types.ExprString(f.Type), "*")
		for _, c := range central {
			if name == c.Name || slices.Contains(c.Wrappers, name) {
				return c.Name
			}
		}
	}
	return ""
}
