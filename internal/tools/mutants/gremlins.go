package main

import (
	"encoding/json"
	"fmt"
	"go/ast"
	"go/token"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
)

// change is a mutation in Gremlins' report.
type change struct {
	Type         string
	Line, Column int
}

// replacements has the new operator for each kind of Gremlins' mutations, because its report names only the kind.
var replacements = map[string]map[string]string{
	"ARITHMETIC_BASE":       {"+": "-", "-": "+", "*": "/", "/": "*", "%": "*"},
	"CONDITIONALS_BOUNDARY": {"<": "<=", "<=": "<", ">": ">=", ">=": ">"},
	"CONDITIONALS_NEGATION": {"==": "!=", "!=": "==", "<": ">=", "<=": ">", ">": "<=", ">=": "<"},
	"INCREMENT_DECREMENT":   {"++": "--", "--": "++"},
	"INVERT_ASSIGNMENTS":    {"+=": "-=", "-=": "+=", "*=": "/=", "/=": "*="},
	"INVERT_BITWISE":        {"&": "|", "|": "&", "^": "&", "&^": "&", "<<": ">>", ">>": "<<"},
	"INVERT_LOGICAL":        {"&&": "||", "||": "&&"},
	"INVERT_LOOPCTRL":       {"break": "continue", "continue": "break"},
}

// askGremlins returns the mutations that Gremlins finds, by file.
//
// Even a dry run of Gremlins runs the tests of all packages below its directory, and those need the kernel. So it gets
// a module with copies of the files in testdata, which Gremlins reads and Go ignores.
func askGremlins(program, work string, files []*source) (map[string][]change, error) {
	dir := filepath.Join(work, "gremlins")
	copies := map[string]string{"go.mod": "module copies\n", "copies.go": "package copies\n"}
	for _, f := range files {
		copies["testdata/"+f.path] = f.text
	}
	for path, text := range copies {
		if err := write(filepath.Join(dir, path), text); err != nil {
			return nil, err
		}
	}
	cmd := exec.Command(program, "unleash", "--dry-run", "--workers=1", "--output=report.json",
		"--invert-assignments", "--invert-bitwise", "--invert-logical", "--invert-loopctrl", "--invert-negatives=false")
	cmd.Dir = dir
	if out, err := cmd.CombinedOutput(); err != nil {
		return nil, fmt.Errorf("%s: %w\n%s", program, err, out)
	}
	report, err := os.ReadFile(filepath.Join(dir, "report.json"))
	if err != nil {
		return nil, fmt.Errorf("gremlins found nothing to change: %w", err)
	}
	return readReport(report)
}

func readReport(text []byte) (map[string][]change, error) {
	var report struct {
		Files []struct {
			Name      string `json:"file_name"`
			Mutations []change
		}
	}
	if err := json.Unmarshal(text, &report); err != nil {
		return nil, fmt.Errorf("gremlins' report: %w", err)
	}
	changes := map[string][]change{}
	for _, f := range report.Files {
		for _, c := range f.Mutations {
			if replacements[c.Type] == nil {
				return nil, fmt.Errorf("gremlins reports the unknown kind %s: add it to replacements", c.Type)
			}
		}
		changes[strings.TrimPrefix(f.Name, "testdata/")] = f.Mutations
	}
	return changes, nil
}

// operators returns the edits for those of a file's changes that are in the function.
func (fn *function) operators(changes []change) (edits []edit) {
	f := fn.file
	at := func(pos token.Pos, op token.Token, left, right string) {
		place, old := f.lines.Position(pos), op.String()
		for _, c := range changes {
			if with := replacements[c.Type][old]; c.Line == place.Line && c.Column == place.Column && with != "" {
				says := strings.TrimSpace(fmt.Sprintf("%s [%s to %s] %s", left, old, with, right))
				edits = append(edits, edit{pos, pos + token.Pos(len(old)), with, says})
			}
		}
	}
	ast.Inspect(fn.body, func(n ast.Node) bool {
		switch n := n.(type) {
		case *ast.BinaryExpr:
			at(n.OpPos, n.Op, f.brief(n.X), f.brief(n.Y))
		case *ast.UnaryExpr:
			if n.Op == token.SUB {
				at(n.OpPos, n.Op, "", f.brief(n.X))
			}
		case *ast.AssignStmt:
			at(n.TokPos, n.Tok, f.brief(n.Lhs[0]), f.brief(n.Rhs[0]))
		case *ast.IncDecStmt:
			at(n.TokPos, n.Tok, f.brief(n.X), "")
		case *ast.BranchStmt:
			at(n.TokPos, n.Tok, "", "")
		}
		return true
	})
	return edits
}

func write(path, text string) error {
	if err := os.MkdirAll(filepath.Dir(path), 0o755); err != nil {
		return err
	}
	return os.WriteFile(path, []byte(text), 0o644)
}
