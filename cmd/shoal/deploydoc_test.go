package main

import (
	"io/fs"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// TestDeployIsListed: the manual says for each file of deploy/ which tool runs it.
func TestDeployIsListed(t *testing.T) {
	page, err := os.ReadFile("../../docs/design/testing.md")
	if err != nil {
		t.Fatal(err)
	}
	_, table, _ := strings.Cut(string(page), "## The files of deploy/")
	var listed []string
	for _, cell := range regexp.MustCompile(`(?m)^\| ([^|]*) \|`).FindAllStringSubmatch(table, -1) {
		listed = append(listed, strings.Split(strings.ReplaceAll(cell[1], "`", ""), ", ")...)
	}
	err = fs.WalkDir(os.DirFS("../../deploy"), ".", func(path string, d fs.DirEntry, err error) error {
		if err == nil && !d.IsDir() && !slices.ContainsFunc(listed, func(name string) bool { return strings.HasPrefix(path, name) }) {
			t.Errorf("deploy/%s is not in the table of docs/design/testing.md", path)
		}
		return err
	})
	if err != nil {
		t.Error(err)
	}
}

// TestDocsNameTheGoVersion: an earlier Go than that of go.mod stops at once, if it may not download another.
func TestDocsNameTheGoVersion(t *testing.T) {
	module, err := os.ReadFile("../../go.mod")
	if err != nil {
		t.Fatal(err)
	}
	want := "Go " + string(regexp.MustCompile(`(?m)^go (\S+?)(\.0)?$`).FindSubmatch(module)[1]) + " or newer"
	for _, file := range []string{"README.md", "CONTRIBUTING.md", "docs/start/install.md", "docs/start/tutorial.md", "scripts/setup"} {
		if text, err := os.ReadFile("../../" + file); err != nil || !strings.Contains(string(text), want) {
			t.Errorf("%s doesn't say %q (%v)", file, want, err)
		}
	}
}
