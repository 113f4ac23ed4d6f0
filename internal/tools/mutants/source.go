package main

import (
	"cmp"
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
)

// source is a file of a package.
type source struct {
	path      string // from the working directory
	text      string
	tree      *ast.File
	lines     *token.File
	functions []*function
}

// function is a declared function, or a literal outside of any function. Only their bodies get mutants.
type function struct {
	file *source
	name string
	kind *ast.FuncType
	body *ast.BlockStmt
}

// edit replaces a part of a function's text.
type edit struct {
	from, to token.Pos
	with     string
	says     string // the change, for people
}

// mutant is a function with one edit.
type mutant struct {
	edit
	in *function
	// name has the file, the function and the change. It stays the same when lines move.
	name string
}

// load parses the files of packages, without their tests.
func load(packages []string) (files []*source, _ error) {
	list := exec.Command("go", append([]string{"list", "-f", `{{range .GoFiles}}{{$.Dir}}/{{.}}{{"\n"}}{{end}}`}, packages...)...)
	list.Stderr = os.Stderr
	out, err := list.Output()
	if err != nil {
		return nil, fmt.Errorf("go list: %w", err)
	}
	root, err := os.Getwd()
	if err != nil {
		return nil, err
	}
	for line := range strings.Lines(string(out)) {
		path, err := filepath.Rel(root, strings.TrimSpace(line))
		if err != nil {
			return nil, err
		}
		text, err := os.ReadFile(path)
		if err != nil {
			return nil, err
		}
		f, err := parse(path, string(text))
		if err != nil {
			return nil, err
		}
		files = append(files, f)
	}
	return files, nil
}

func parse(path, text string) (*source, error) {
	set := token.NewFileSet()
	tree, err := parser.ParseFile(set, path, text, parser.SkipObjectResolution)
	if err != nil {
		return nil, err
	}
	f := &source{path: path, text: text, tree: tree, lines: set.File(tree.Pos())}
	variable := ""
	ast.Inspect(tree, func(n ast.Node) bool {
		switch n := n.(type) {
		case *ast.ValueSpec:
			variable = n.Names[0].Name
		case *ast.FuncLit:
			f.functions = append(f.functions, &function{f, variable, n.Type, n.Body})
			return false
		case *ast.FuncDecl:
			name := n.Name.Name
			if n.Recv != nil {
				name = strings.TrimPrefix(f.of(n.Recv.List[0].Type), "*") + "." + name
			}
			if n.Body != nil {
				f.functions = append(f.functions, &function{f, name, n.Type, n.Body})
			}
			return false
		}
		return true
	})
	return f, nil
}

func (f *source) between(from, to token.Pos) string {
	return f.text[f.lines.Offset(from):f.lines.Offset(to)]
}

func (f *source) of(n ast.Node) string { return f.between(n.Pos(), n.End()) }

// brief returns the start of a node's text, on one line.
func (f *source) brief(n ast.Node) string {
	const most = 60
	text := []rune(strings.Join(strings.Fields(f.of(n)), " "))
	if len(text) > most {
		return string(text[:most]) + "…"
	}
	return string(text)
}

// mutants returns all mutants of a file. Equal changes in one function get numbers, in the order of the text.
func (f *source) mutants(changes []change) (all []*mutant) {
	seen := map[string]int{}
	for _, fn := range f.functions {
		edits := slices.Concat(fn.operators(changes), fn.drops())
		slices.SortStableFunc(edits, func(a, b edit) int { return cmp.Compare(a.from, b.from) })
		for _, e := range edits {
			name := fmt.Sprintf("%s %s: %s", f.path, fn.name, e.says)
			if seen[name]++; seen[name] > 1 {
				name += fmt.Sprintf(" #%d", seen[name])
			}
			all = append(all, &mutant{e, fn, name})
		}
	}
	return all
}

// body returns the mutated body of the function.
func (m *mutant) body() string {
	return m.in.file.between(m.in.body.Pos(), m.from) + m.with + m.in.file.between(m.to, m.in.body.End())
}
