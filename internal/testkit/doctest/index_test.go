package doctest

import (
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
)

func read(t *testing.T, path string) string {
	t.Helper()
	b, err := os.ReadFile(filepath.Join("../../..", path))
	if err != nil {
		t.Fatal(err)
	}
	return string(b)
}

func TestIndexListsEveryPage(t *testing.T) {
	index := read(t, "docs/README.md")
	pages, err := filepath.Glob("../../../docs/*.md")
	if err != nil || len(pages) < 20 {
		t.Fatalf("found %d pages, want all of docs/: %v", len(pages), err)
	}
	for _, page := range pages {
		name := filepath.Base(page)
		if n := strings.Count(index, "\n| ["+name+"]("+name+") | "); n != 1 && name != "README.md" {
			t.Errorf("docs/README.md has %d rows for %s, want one in the group of the reader's task", n, name)
		}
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
