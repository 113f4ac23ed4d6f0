package deptest

import (
	"go/parser"
	"go/token"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
)

const top = "../../.."

var mapEntry = regexp.MustCompile(`(?m)^  - ([\w/]+): `)

// TestFeatures checks each feature's doc.go against the tree.
func TestFeatures(t *testing.T) {
	dirs, err := filepath.Glob(filepath.Join(top, feature, "*"))
	if err != nil || len(dirs) == 0 {
		t.Fatalf("found no features: %v", err)
	}
	for _, dir := range dirs {
		checkMap(t, dir)
	}
}

// checkMap checks that the map of a feature lists its packages, and names only files that exist.
func checkMap(t *testing.T, dir string) {
	t.Helper()
	name := filepath.Base(dir)
	f, err := parser.ParseFile(token.NewFileSet(), filepath.Join(dir, "doc.go"), nil, parser.ParseComments)
	if err != nil {
		t.Fatalf("feature %s needs a doc.go like the others': %v", name, err)
	}
	doc := f.Doc.Text()
	var listed []string
	for _, m := range mapEntry.FindAllStringSubmatch(doc, -1) {
		listed = append(listed, m[1])
	}
	if has := packagesBelow(t, dir); !slices.Equal(slices.Sorted(slices.Values(listed)), has) {
		t.Errorf("the map of feature %s lists %v, and its folder has %v", name, listed, has)
	}
	paragraph := func(label string) string {
		_, rest, found := strings.Cut(doc, "\n"+label+": ")
		if !found {
			t.Errorf("the map of feature %s lacks %q", name, label)
		}
		rest, _, _ = strings.Cut(rest, "\n\n")
		return strings.TrimSuffix(strings.Join(strings.Fields(rest), " "), ".")
	}
	pages := strings.Split(paragraph("Manual"), ", ")
	for _, pattern := range append(strings.Split(paragraph("Elsewhere"), ", "), pages...) {
		if found, _ := filepath.Glob(filepath.Join(top, pattern)); len(found) == 0 {
			t.Errorf("the map of feature %s names %s, which doesn't exist", name, pattern)
		}
	}
}

// packagesBelow returns the sorted folders below dir that have Go files.
func packagesBelow(t *testing.T, dir string) (out []string) {
	t.Helper()
	err := fs.WalkDir(os.DirFS(dir), ".", func(path string, d fs.DirEntry, err error) error {
		if err == nil && (d.Name() == "testdata" || d.Name() == "node_modules") {
			return fs.SkipDir
		}
		if folder := filepath.Dir(path); folder != "." && filepath.Ext(path) == ".go" {
			out = append(out, folder)
		}
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	slices.Sort(out)
	return slices.Compact(out)
}
