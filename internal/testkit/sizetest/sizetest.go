// Package sizetest limits the size of a package and of its central types, so that new features get types of their own.
package sizetest

import (
	"cmp"
	"go/ast"
	"go/parser"
	"go/token"
	"go/types"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

// Limits are those of one package, without its tests. A limit of 0 isn't checked. Its number only goes down: a
// limit grows by a Raise.
type Limits struct {
	// Branches counts each if, loop, case, && and ||. A limit of lines would reward dense code.
	Branches int
	Types    []Type
	Raises   []Raise
	Advice   string // what to do instead of raising a limit
}

// A Raise adds to a limit, and says what for.
type Raise struct {
	What string // as the test names it: "branches", "methods of State"
	By   int
	Why  string
}

// Type has the limits of a struct. A function that takes the struct as a parameter counts as its method.
type Type struct {
	Name            string
	Methods, Fields int
	// Wrappers are types whose methods count as its own. A struct that has it as its only field needs no mention.
	Wrappers []string
}

// Check fails the test for each limit that the package in the working directory exceeds.
func Check(t testing.TB, l Limits) {
	t.Helper()
	s, err := measure(l.Types)
	if err != nil {
		t.Fatal(err)
	}
	raised := map[string]int{}
	for _, r := range l.Raises {
		if raised[r.What] += r.By; r.Why == "" {
			t.Errorf("the raise of %s by %d has no reason", r.What, r.By)
		}
	}
	check := func(what string, has, most int) {
		t.Helper()
		t.Logf("%d %s", has, what)
		most += raised[what]
		delete(raised, what)
		if has == 0 {
			t.Errorf("found no %s: update this test", what)
		} else if most > 0 && has > most {
			t.Errorf("the package has %d %s, and may have %d: %s", has, what, most, l.Advice)
		}
	}
	check("branches", s.branches, l.Branches)
	for _, c := range l.Types {
		check("methods of "+c.Name, s.methods[c.Name], c.Methods)
		check("fields of "+c.Name, s.fields[c.Name], c.Fields)
	}
	for what := range raised {
		t.Errorf("there is no limit of %s to raise", what)
	}
}

type size struct {
	branches        int
	methods, fields map[string]int // by type
}

func measure(central []Type) (size, error) {
	s := size{methods: map[string]int{}, fields: map[string]int{}}
	names, err := filepath.Glob("*.go")
	if err != nil {
		return s, err
	}
	var funcs []*ast.FuncDecl
	owners := map[string]string{} // central types, by their own names and by their wrappers'
	for _, c := range central {
		for _, name := range append([]string{c.Name}, c.Wrappers...) {
			owners[name] = c.Name
		}
	}
	for _, name := range names {
		if strings.HasSuffix(name, "_test.go") {
			continue
		}
		f, err := parser.ParseFile(token.NewFileSet(), name, nil, parser.SkipObjectResolution)
		if err != nil {
			return s, err
		}
		s.branches += branches(f)
		ast.Inspect(f, func(n ast.Node) bool {
			switch n := n.(type) {
			case *ast.FuncDecl:
				funcs = append(funcs, n)
				return false
			case *ast.TypeSpec:
				if st, ok := n.Type.(*ast.StructType); ok {
					s.fields[n.Name.Name] = st.Fields.NumFields()
					if wraps := onlyField(st); slices.ContainsFunc(central, func(c Type) bool { return c.Name == wraps }) {
						owners[n.Name.Name] = cmp.Or(owners[n.Name.Name], wraps)
					}
				}
			}
			return true
		})
	}
	for _, fn := range funcs {
		s.methods[owner(fn, owners)]++
	}
	return s, nil
}

// branches counts the places in a file at which the program chooses between two ways.
func branches(f *ast.File) (count int) {
	for n := range ast.Preorder(f) {
		chooses := false
		switch n := n.(type) {
		case *ast.IfStmt, *ast.ForStmt, *ast.RangeStmt:
			chooses = true
		case *ast.CaseClause:
			chooses = n.List != nil
		case *ast.CommClause:
			chooses = n.Comm != nil
		case *ast.BinaryExpr:
			chooses = n.Op == token.LAND || n.Op == token.LOR
		}
		if chooses {
			count++
		}
	}
	return count
}

func typeName(e ast.Expr) string { return strings.TrimPrefix(types.ExprString(e), "*") }

// onlyField returns the type of a struct's only field, or "".
func onlyField(st *ast.StructType) string {
	if st.Fields.NumFields() != 1 {
		return ""
	}
	return typeName(st.Fields.List[0].Type)
}

// owner returns the first central type that a function has as its receiver or as a parameter, or "".
func owner(fn *ast.FuncDecl, owners map[string]string) string {
	fields := fn.Type.Params.List
	if fn.Recv != nil {
		fields = slices.Concat(fn.Recv.List, fields)
	}
	for _, f := range fields {
		if name := owners[typeName(f.Type)]; name != "" {
			return name
		}
	}
	return ""
}
