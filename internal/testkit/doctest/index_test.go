package doctest

import (
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
)

func read(t *testing.T, file string) string {
	t.Helper()
	b, err := os.ReadFile(filepath.Join("../../..", file))
	if err != nil {
		t.Fatal(err)
	}
	return string(b)
}

func TestIndexListsEveryPage(t *testing.T) {
	index := read(t, "docs/README.md")
	docs := os.DirFS("../../../docs")
	pages, err := fs.Glob(docs, "*/*.md")
	if err != nil || len(pages) < 20 {
		t.Fatalf("found %d pages, want all of docs/: %v", len(pages), err)
	}
	for _, page := range pages {
		folder := path.Dir(page)
		_, group, _ := strings.Cut(index, "\n## "+strings.ToUpper(folder[:1])+folder[1:]+"\n")
		group, _, _ = strings.Cut(group, "\n## ")
		if n := strings.Count(group, "]("+page+") | "); n != 1 {
			t.Errorf("docs/README.md has %d rows for %s below its folder's heading, want one", n, page)
		}
	}
	if loose, err := fs.Glob(docs, "*.md"); err != nil || !slices.Equal(loose, []string{"ARCHITECTURE.md", "README.md"}) {
		t.Errorf("docs/ has the pages %v, want only the map and the index outside of its folders: %v", loose, err)
	}
}

func TestReadmeLinksToEveryGroup(t *testing.T) {
	readme := read(t, "README.md")
	groups := regexp.MustCompile(`(?m)^## (.+)$`).FindAllStringSubmatch(read(t, "docs/README.md"), -1)
	if len(groups) == 0 {
		t.Fatal("docs/README.md has no groups")
	}
	for _, group := range groups {
		link := "(docs/README.md#" + strings.ReplaceAll(strings.ToLower(group[1]), " ", "-") + ")"
		if !strings.Contains(readme, link) {
			t.Errorf("README.md has no link %s", link)
		}
	}
}
