package deptest

import (
	"flag"
	"go/build"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
)

var writeImports = flag.Bool("write-imports", false, "write the features and the column of imports in docs/design/packages.md")

const (
	top         = "../../.."
	tableHeader = "| package | contents | imports (from this module) |\n|---|---|---|\n"
)

// TestArchitecture checks the last column of the table of packages against the source, or writes it.
func TestArchitecture(t *testing.T) {
	rewrite(t, tableHeader, func(rows []string) []string {
		for i, row := range rows {
			cells := strings.Split(strings.Trim(row, "| "), " | ")
			if len(cells) < 2 {
				t.Fatalf("this row lacks its package or its contents: %s", row)
			}
			imports := importsOf(t, cells[0])
			if rows[i] = "| " + cells[0] + " | " + cells[1] + " | " + imports + " |"; rows[i] != row && !*writeImports {
				t.Errorf("docs/design/packages.md is out of date: %s imports %s. Run 'make generate', or only "+
					"'go test ./internal/testkit/deptest -run TestArchitecture -write-imports'", cells[0], imports)
			}
		}
		return rows
	})
}

// rewrite passes the rows of a table in docs/design/packages.md to change. With -write-imports it saves the result.
func rewrite(t *testing.T, header string, change func(rows []string) []string) {
	t.Helper()
	path := filepath.Join(top, "docs/design/packages.md")
	page, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	before, rest, found := strings.Cut(string(page), header)
	if !found {
		t.Fatalf("%s has no table that begins with\n%s", path, header)
	}
	table, after, _ := strings.Cut(rest, "\n\n")
	table = strings.Join(change(strings.Split(table, "\n")), "\n")
	if *writeImports {
		if err := os.WriteFile(path, []byte(before+header+table+"\n\n"+after), 0o644); err != nil {
			t.Fatal(err)
		}
	}
}

// folderOf matches the folders that stand for all of their packages in the column of imports.
var folderOf = regexp.MustCompile(`^internal/(feature/\w+|base|kernel|diagnosis|node|leader)`)

// importsOf returns the cell of imports for a cell of packages, in which "…" stands for all packages of a folder.
func importsOf(t *testing.T, cell string) string {
	t.Helper()
	linux := build.Default
	linux.GOOS, linux.GOARCH = "linux", "amd64"
	var own, imports []string
	for _, m := range regexp.MustCompile("`([^`]+)`").FindAllStringSubmatch(cell, -1) {
		dirs, _ := filepath.Glob(filepath.Join(top, strings.ReplaceAll(m[1], "…", "*")))
		if len(dirs) == 0 {
			t.Fatalf("docs/design/packages.md names %s, which doesn't exist", m[1])
		}
		for _, dir := range dirs {
			p, err := linux.ImportDir(dir, 0)
			if _, empty := err.(*build.NoGoError); err != nil && !empty {
				t.Fatal(err)
			}
			own = append(own, strings.TrimPrefix(dir, top+"/"))
			for _, to := range p.Imports {
				if to, ours := strings.CutPrefix(to, Module+"/"); ours {
					to = strings.Replace(to, "internal/api/", "api/", 1)
					to, _, _ = strings.Cut(to, "/shoal/v1") // the generated code counts as api
					imports = append(imports, to)
				}
			}
		}
	}
	imports = slices.DeleteFunc(imports, func(to string) bool {
		return slices.ContainsFunc(own, func(p string) bool { return to == p || strings.HasPrefix(to, p+"/internal/") })
	})
	if len(imports) == 0 {
		return "–"
	}
	for i, to := range imports {
		if m := folderOf.FindStringSubmatch(to); m != nil {
			imports[i] = m[1]
		}
	}
	slices.Sort(imports)
	return strings.Join(slices.Compact(imports), ", ")
}
