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

// A reporter takes the message for a broken rule, and the pieces of source that break it together.
// It reports the first piece that begins in an added line.
type reporter func(message string, pieces ...ast.Node)

// check returns a line for each rule that the added lines of the patch break. tree has the patched files.
func check(tree fs.FS, patch io.Reader) (found []string, _ error) {
	added, err := addedLines(patch)
	if err != nil {
		return nil, err
	}
	for _, name := range slices.Sorted(maps.Keys(added)) {
		fset := token.NewFileSet()
		file, err := parse(fset, tree, name)
		if err != nil {
			return nil, err
		}
		if ast.IsGenerated(file) {
			continue
		}
		report := func(message string, pieces ...ast.Node) {
			for _, piece := range pieces {
				if p := fset.Position(piece.Pos()); added[name][p.Line] {
					found = append(found, fmt.Sprintf("%s: %s", p, message))
					return
				}
			}
		}
		checkSideEffects(file, report)
		checkParts(file, report)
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
