// Command newlines checks the lines that a patch adds for the rules of CONTRIBUTING.md that no linter knows.
// scripts/lint runs it in the module's top folder:
//
//	go run ./internal/tools/newlines <PATCH
//
// It only parses the source, so it also sees the files of other platforms and build tags.
package main

import (
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"io"
	"io/fs"
	"maps"
	"os"
	"slices"
)

func main() {
	found, err := check(os.DirFS("."), os.Stdin)
	if err != nil {
		fmt.Fprintln(os.Stderr, "newlines:", err)
		os.Exit(2)
	}
	for _, line := range found {
		fmt.Println(line)
	}
	if len(found) > 0 {
		os.Exit(1)
	}
}

// A reporter takes a piece of source that breaks a rule, and the message for it.
type reporter func(at ast.Node, message string)

// check returns a line for each broken rule that begins in an added line of the patch. tree has the patched files.
func check(tree fs.FS, patch io.Reader) (found []string, _ error) {
	added, err := addedLines(patch)
	if err != nil {
		return nil, err
	}
	consts := newConstants(tree)
	for _, name := range slices.Sorted(maps.Keys(added)) {
		fset := token.NewFileSet()
		file, err := parse(fset, tree, name)
		if err != nil {
			return nil, err
		}
		if ast.IsGenerated(file) {
			continue
		}
		report := func(at ast.Node, message string) {
			if p := fset.Position(at.Pos()); added[name][p.Line] {
				found = append(found, fmt.Sprintf("%s: %s", p, message))
			}
		}
		checkConditions(file, report)
		checkLevels(source{name, file}, consts, report)
	}
	return found, nil
}

func parse(fset *token.FileSet, tree fs.FS, name string) (*ast.File, error) {
	text, err := fs.ReadFile(tree, name)
	if err != nil {
		return nil, err
	}
	return parser.ParseFile(fset, name, text, parser.ParseComments|parser.SkipObjectResolution)
}
