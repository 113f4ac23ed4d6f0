package main

import (
	"bytes"
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"go/types"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
)

// pkg is a package as go list describes it.
type pkg struct {
	ImportPath, Dir             string
	Standard, DepOnly           bool
	GoFiles, SFiles, EmbedFiles []string
	ImportMap                   map[string]string
	Module                      *struct {
		Path string
		Main bool
	}
	Error *struct{ Err string }

	types *types.Package
	err   error // why the package, or one that it imports, doesn't build
}

// ours reports whether p belongs to the module under test.
func (p *pkg) ours() bool { return p.Module != nil && p.Module.Main }

// public reports whether p is one of the packages that were asked for, and whether other modules can import it.
func (p *pkg) public() bool {
	return !p.DepOnly && !slices.Contains(strings.Split(p.ImportPath, "/"), "internal")
}

// tree is a module's source code. It is type-checked rather than compiled: with an empty build cache, compiling for
// one more platform takes minutes.
type tree struct {
	dir    string
	fset   *token.FileSet
	parsed map[string]*ast.File // by path; platforms share most files
}

func newTree(dir string) *tree {
	return &tree{dir: dir, fset: token.NewFileSet(), parsed: map[string]*ast.File{}}
}

// run returns the output of a program that runs in the tree, with env added to its environment.
func (t *tree) run(env []string, name string, args ...string) ([]byte, error) {
	var stderr bytes.Buffer
	cmd := exec.Command(name, args...)
	cmd.Dir, cmd.Env, cmd.Stderr = t.dir, append(os.Environ(), env...), &stderr
	out, err := cmd.Output()
	if err != nil {
		return nil, fmt.Errorf("%s %s: %w: %s", name, args[0], err, bytes.TrimSpace(stderr.Bytes()))
	}
	return out, nil
}

// list returns the packages that patterns match on a platform such as "linux/amd64", each after all that it imports.
func (t *tree) list(platform string, patterns ...string) ([]*pkg, error) {
	goos, goarch, _ := strings.Cut(platform, "/")
	const fields = "ImportPath,Dir,Standard,DepOnly,GoFiles,SFiles,EmbedFiles,ImportMap,Module,Error"
	out, err := t.run([]string{"GOOS=" + goos, "GOARCH=" + goarch, "CGO_ENABLED=0", "GOWORK=off"},
		"go", append([]string{"list", "-e", "-deps", "-json=" + fields}, patterns...)...)
	if err != nil {
		return nil, err
	}
	var pkgs []*pkg
	for dec := json.NewDecoder(bytes.NewReader(out)); dec.More(); {
		p := new(pkg)
		if err := dec.Decode(p); err != nil {
			return nil, fmt.Errorf("read the output of go list: %w", err)
		}
		pkgs = append(pkgs, p)
	}
	if len(pkgs) == 0 {
		return nil, fmt.Errorf("no package matches %s in %s", strings.Join(patterns, " "), t.dir)
	}
	return pkgs, nil
}

// load is list, and also sets each package's types or its error.
func (t *tree) load(platform string, patterns ...string) ([]*pkg, error) {
	pkgs, err := t.list(platform, patterns...)
	if err != nil {
		return nil, err
	}
	done := map[string]*pkg{}
	for _, p := range pkgs {
		p.err = t.check(p, platform, done)
		done[p.ImportPath] = p
	}
	return pkgs, nil
}

// check type-checks p, whose imports are in done.
func (t *tree) check(p *pkg, platform string, done map[string]*pkg) error {
	if p.Error != nil {
		return errors.New(p.Error.Err)
	}
	if p.ImportPath == "unsafe" {
		p.types = types.Unsafe
		return nil
	}
	files, err := t.parse(p)
	if err != nil {
		return err
	}
	goos, goarch, _ := strings.Cut(platform, "/")
	var importErr error
	conf := types.Config{
		Sizes: types.SizesFor("gc", goarch),
		// The standard library builds everywhere, and the libraries that Shoal uses build on Linux.
		IgnoreFuncBodies: p.Standard || !p.ours() && goos == "linux",
		Importer: importerFunc(func(path string) (*types.Package, error) {
			dep := done[cmp.Or(p.ImportMap[path], path)]
			if dep == nil {
				return nil, errors.New("go list did not list it")
			}
			importErr = cmp.Or(importErr, dep.err)
			return dep.types, dep.err
		}),
	}
	p.types, err = conf.Check(p.ImportPath, t.fset, files, nil)
	return cmp.Or(importErr, err)
}

func (t *tree) parse(p *pkg) ([]*ast.File, error) {
	var files []*ast.File
	for _, name := range p.GoFiles {
		path := filepath.Join(p.Dir, name)
		if t.parsed[path] == nil {
			f, err := parser.ParseFile(t.fset, path, nil, parser.SkipObjectResolution)
			if err != nil {
				return nil, err
			}
			t.parsed[path] = f
		}
		files = append(files, t.parsed[path])
	}
	return files, nil
}

type importerFunc func(path string) (*types.Package, error)

func (f importerFunc) Import(path string) (*types.Package, error) { return f(path) }
