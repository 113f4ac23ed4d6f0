package reserved

import (
	"go/ast"
	"go/parser"
	"go/token"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"
)

const repo = "../../../"

// TestDocs: docs/reference/kernel-objects.md has the table as it is here. With SHOAL_UPDATE=1 it is written
// there.
func TestDocs(t *testing.T) {
	const page, begin, end = repo + "docs/reference/kernel-objects.md", "## Hooks, marks and devices\n", "\n## "
	b, err := os.ReadFile(page)
	if err != nil {
		t.Fatal(err)
	}
	before, rest, ok := strings.Cut(string(b), begin)
	i := strings.Index(rest, "| namespace |")
	j := strings.Index(rest, end)
	if !ok || i < 0 || j < i {
		t.Fatalf("%s has no section %q with the table", page, strings.TrimSpace(begin))
	}
	if rest[i:j] == Markdown() {
		return
	}
	if os.Getenv("SHOAL_UPDATE") == "" {
		t.Fatalf("%s has another table: run 'SHOAL_UPDATE=1 go test ./internal/kernel/reserved'", page)
	}
	if err := os.WriteFile(page, []byte(before+begin+rest[:i]+Markdown()+rest[j:]), 0o644); err != nil {
		t.Fatal(err)
	}
}

// TestNothingElse: no other package has hooks, priorities or names of its own.
func TestNothingElse(t *testing.T) {
	names := []string{DevVXLAN, DevOut, DevTask, DevEgress, DevTemp, TableOverlay, TableVIP, TableIngress, TableEgress, TableMembers, TablePublish, LabelOverlay, LabelVIP}
	numbers := []string{"Priority", "Prio", "Protocol", "Table", "Mark"}
	files := 0
	parts, _ := fs.Glob(os.DirFS(repo), "internal/feature/*/onnode")
	for _, dir := range append(parts, []string{"overlay", "vip", "internal/plane/ingress", "internal/plane/dataplane", "agent", "internal/feature/trace", "internal/node", "internal/kernel/nft", "internal/kernel/nl", "internal/feature/trace/walk"}...) {
		err := filepath.WalkDir(repo+dir, func(path string, d fs.DirEntry, err error) error {
			if err != nil || d.IsDir() || !strings.HasSuffix(path, ".go") || strings.HasSuffix(path, "_test.go") || strings.Contains(path, "test/") {
				return err
			}
			files++
			set := token.NewFileSet()
			f, err := parser.ParseFile(set, path, nil, 0)
			if err != nil {
				return err
			}
			ast.Inspect(f, func(n ast.Node) bool {
				fail := func(what string) {
					t.Errorf("%s: %s: put it into internal/kernel/reserved", set.Position(n.Pos()), what)
				}
				switch n := n.(type) {
				case *ast.SelectorExpr:
					if x, ok := n.X.(*ast.Ident); ok && x.Name == "nftables" && (strings.HasPrefix(n.Sel.Name, "ChainPriority") || strings.HasPrefix(n.Sel.Name, "ChainHook") && dir != "internal/kernel/nft") {
						fail("nftables." + n.Sel.Name)
					}
				case *ast.BasicLit:
					if s, err := strconv.Unquote(n.Value); n.Kind == token.STRING && err == nil && slices.Contains(names, s) {
						fail("the name " + n.Value)
					}
				case *ast.KeyValueExpr:
					key, ok := n.Key.(*ast.Ident)
					if v, lit := n.Value.(*ast.BasicLit); ok && lit && v.Kind == token.INT && v.Value != "0" && slices.Contains(numbers, key.Name) {
						fail(key.Name + " " + v.Value)
					}
				}
				return true
			})
			return nil
		})
		if err != nil {
			t.Fatal(err)
		}
	}
	if files < 50 {
		t.Fatalf("looked at %d files only", files)
	}
}

// TestUnique: no two chains have the same name in a table, but those of the two data paths.
func TestUnique(t *testing.T) {
	seen := map[string]bool{}
	for _, h := range Hooks {
		key := strings.Join([]string{h.Table, h.Chain, h.Type}, " ")
		if seen[key] {
			t.Errorf("two chains %s", key)
		}
		seen[key] = true
		if h.For == "" {
			t.Errorf("%s: what is it for?", key)
		}
	}
}
