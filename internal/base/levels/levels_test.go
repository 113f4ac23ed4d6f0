package levels

import (
	"io/fs"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// number matches a feature level as a number: in a comparison, a constant or a maximum. 0 is no level.
var number = regexp.MustCompile(`(?m)(?:[lL]evel(?:\(\))?|\.rules) (?:[<>]=?|[=!]=) [1-9]\d*\b|max\(level, [1-9]|` +
	`^const (?:\w*Level|[lL]evel[A-Z]\w*) = [1-9]\d*$`)

// TestNoNumbersElsewhere: the product asks for a level only by a name of this package.
func TestNoNumbersElsewhere(t *testing.T) {
	if !number.MatchString("if s.rules >= 5 {") || !number.MatchString("const levelX = 7") {
		t.Fatal("the pattern finds nothing")
	}
	root := os.DirFS("../../..")
	skipped := []string{".git", "bin", "integration", "internal/testkit", "internal/tools", "tmp", "internal/feature/ui/web"}
	err := fs.WalkDir(root, ".", func(path string, d fs.DirEntry, err error) error {
		if err == nil && d.IsDir() && slices.Contains(skipped, path) {
			return fs.SkipDir
		}
		if err != nil || !strings.HasSuffix(path, ".go") || strings.HasSuffix(path, "_test.go") {
			return err
		}
		source, err := fs.ReadFile(root, path)
		for _, found := range number.FindAll(source, -1) {
			t.Errorf("%s has %q: use a name of package levels", path, found)
		}
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
}
