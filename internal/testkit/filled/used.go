package filled

import (
	"bytes"
	"context"
	"encoding/json"
	"go/ast"
	"go/importer"
	"go/parser"
	"go/token"
	"go/types"
	"io"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
)

// TB is the part of a test that [Used] needs.
type TB interface {
	Context() context.Context
	Helper()
	Fatal(args ...any)
	Fatalf(format string, args ...any)
}

// listed is a package as go list describes it.
type listed struct {
	ImportPath, Dir, Export string
	GoFiles                 []string
}

// Used returns the fields that the code of the package user names of the structs of the package owner, like
// "Network.Name". It includes the fields behind the methods that user calls, if follow accepts their receiver's name.
//
// So a test can know what a hand-over must pass, also if the code only looks for certain values.
func Used(t TB, user, owner string, follow func(receiver string) bool) []string {
	t.Helper()
	pkgs := list(t, user)
	used, seen := map[string]bool{}, map[string]bool{}
	var methods map[string]*ast.FuncDecl // of owner, by full name
	var ownerInfo *types.Info
	var visit func(n ast.Node, info *types.Info, structs map[types.Object]string)
	visit = func(n ast.Node, info *types.Info, structs map[types.Object]string) {
		ast.Inspect(n, func(n ast.Node) bool {
			id, ok := n.(*ast.Ident)
			if !ok {
				return true
			}
			if name := structs[info.Uses[id]]; name != "" {
				used[name] = true
			} else if f, ok := info.Uses[id].(*types.Func); ok && methods[f.FullName()] != nil && !seen[f.FullName()] {
				seen[f.FullName()] = true
				visit(methods[f.FullName()], ownerInfo, fieldNames(ownerInfo.Defs[methods[f.FullName()].Name].Pkg()))
			}
			return true
		})
	}
	var files []*ast.File
	_, files, ownerInfo = check(t, pkgs, owner)
	methods = methodsOf(files, ownerInfo, follow)
	pkg, files, info := check(t, pkgs, user)
	i := slices.IndexFunc(pkg.Imports(), func(p *types.Package) bool { return p.Path() == owner })
	if i < 0 {
		t.Fatalf("%s doesn't import %s", user, owner)
	}
	structs := fieldNames(pkg.Imports()[i])
	for _, f := range files {
		visit(f, info, structs)
	}
	return slices.Sorted(maps.Keys(used))
}

// list returns a package and all that it imports, by path.
func list(t TB, path string) map[string]listed {
	t.Helper()
	var stderr bytes.Buffer
	cmd := exec.CommandContext(t.Context(), "go", "list", "-export", "-deps", "-json=ImportPath,Dir,Export,GoFiles", path)
	cmd.Stderr = &stderr
	out, err := cmd.Output()
	pkgs := map[string]listed{}
	for dec := json.NewDecoder(bytes.NewReader(out)); err == nil && dec.More(); {
		var p listed
		err = dec.Decode(&p)
		pkgs[p.ImportPath] = p
	}
	if err != nil {
		t.Fatalf("go list %s: %v: %s", path, err, &stderr)
	}
	return pkgs
}

// check parses a package, and resolves its names.
func check(t TB, pkgs map[string]listed, path string) (*types.Package, []*ast.File, *types.Info) {
	t.Helper()
	fset := token.NewFileSet()
	var files []*ast.File
	for _, name := range pkgs[path].GoFiles {
		f, err := parser.ParseFile(fset, filepath.Join(pkgs[path].Dir, name), nil, parser.SkipObjectResolution)
		if err != nil {
			t.Fatal(err)
		}
		files = append(files, f)
	}
	compiled := func(path string) (io.ReadCloser, error) { return os.Open(pkgs[path].Export) }
	info := &types.Info{Uses: map[*ast.Ident]types.Object{}, Defs: map[*ast.Ident]types.Object{}}
	pkg, err := (&types.Config{Importer: importer.ForCompiler(fset, "gc", compiled)}).Check(path, fset, files, info)
	if err != nil {
		t.Fatal(err)
	}
	return pkg, files, info
}

// fieldNames names the exported fields of a package's structs.
func fieldNames(pkg *types.Package) map[types.Object]string {
	names := map[types.Object]string{}
	for _, name := range pkg.Scope().Names() {
		object, _ := pkg.Scope().Lookup(name).(*types.TypeName)
		if object == nil || object.IsAlias() {
			continue
		}
		if s, ok := object.Type().Underlying().(*types.Struct); ok {
			for f := range s.Fields() {
				if f.Exported() {
					names[f] = name + "." + f.Name()
				}
			}
		}
	}
	return names
}

// methodsOf returns the methods of the receivers that follow accepts, by full name.
func methodsOf(files []*ast.File, info *types.Info, follow func(receiver string) bool) map[string]*ast.FuncDecl {
	methods := map[string]*ast.FuncDecl{}
	for _, file := range files {
		for _, d := range file.Decls {
			if f, ok := d.(*ast.FuncDecl); ok && f.Recv != nil && follow(strings.TrimPrefix(types.ExprString(f.Recv.List[0].Type), "*")) {
				methods[info.Defs[f.Name].(*types.Func).FullName()] = f
			}
		}
	}
	return methods
}
