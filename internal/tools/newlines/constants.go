package main

import (
	"go/ast"
	"go/token"
	"io/fs"
	"maps"
	"path"
	"strconv"
	"strings"
)

const (
	module    = "github.com/shoalnet/shoal/"
	levelsDir = "internal/base/levels"
	// maxAliases bounds a chain of constants, which can be a cycle in source that doesn't compile.
	maxAliases = 16
)

// source is a parsed file, with its path in the module.
type source struct {
	name string
	file *ast.File
}

// imported returns the folder of the module's package that the file knows by a name, or "".
func (s source) imported(name string) string {
	for _, imp := range s.file.Imports {
		to, _ := strconv.Unquote(imp.Path.Value) // the parser has checked it
		as := path.Base(to)
		if imp.Name != nil {
			as = imp.Name.Name
		}
		if dir, ours := strings.CutPrefix(to, module); ours && as == name {
			return dir
		}
	}
	return ""
}

// A constant is the expression of a declaration, with the file whose imports it uses.
type constant struct {
	in    source
	value ast.Expr
}

// declared returns the constants in a declaration by name, including those in a function's body.
func declared(src source, decl ast.Decl) map[string]constant {
	out := map[string]constant{}
	for n := range ast.Preorder(decl) {
		group, ok := n.(*ast.GenDecl)
		if !ok || group.Tok != token.CONST {
			continue
		}
		for _, s := range group.Specs {
			if s, ok := s.(*ast.ValueSpec); ok && len(s.Names) == len(s.Values) {
				for i, name := range s.Names {
					out[name.Name] = constant{src, s.Values[i]}
				}
			}
		}
	}
	return out
}

// constants finds the constants of the module's packages, and reads each package once.
type constants struct {
	tree  fs.FS
	byDir map[string]map[string]constant
}

func newConstants(tree fs.FS) *constants {
	return &constants{tree, map[string]map[string]constant{}}
}

// of returns the constants that a package declares outside of functions. It skips files that don't parse, which the
// compiler reports.
func (c *constants) of(dir string) map[string]constant {
	if known, ok := c.byDir[dir]; ok {
		return known
	}
	all := map[string]constant{}
	names, _ := fs.Glob(c.tree, path.Join(dir, "*.go"))
	for _, name := range names {
		file, err := parse(token.NewFileSet(), c.tree, name)
		if err != nil {
			continue
		}
		for _, decl := range file.Decls {
			if group, ok := decl.(*ast.GenDecl); ok && group.Tok == token.CONST {
				maps.Copy(all, declared(source{name, file}, decl))
			}
		}
	}
	c.byDir[dir] = all
	return all
}

// meaning follows an expression through constants. It returns the name in package levels at which it ends, or reports
// that it ends at a number other than 0, which stands for no level. local has the constants of the enclosing function.
func (c *constants) meaning(src source, local map[string]constant, e ast.Expr) (level string, number bool) {
	for range maxAliases {
		var next constant
		switch e := ast.Unparen(e).(type) {
		case *ast.BasicLit:
			return "", e.Kind == token.INT && e.Value != "0"
		case *ast.Ident:
			if next = local[e.Name]; next.value == nil {
				next, local = c.of(path.Dir(src.name))[e.Name], nil
			}
			if next.value != nil && path.Dir(src.name) == levelsDir {
				return "", false // the package uses its own names
			}
		case *ast.SelectorExpr:
			pkg, ok := e.X.(*ast.Ident)
			if !ok {
				return "", false
			}
			switch dir := src.imported(pkg.Name); dir {
			case "":
			case levelsDir:
				return e.Sel.Name, false
			default:
				next, local = c.of(dir)[e.Sel.Name], nil
			}
		}
		if next.value == nil {
			break
		}
		src, e = next.in, next.value
	}
	return "", false
}
