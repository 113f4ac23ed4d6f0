package deptest

import (
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// beside are the folders that stand on no floor: the public packages, and those that are no part of the binary.
var beside = []string{"api", "client", "spec", "deploy", "docs", "examples", "integration", "scripts", "internal/testkit", "internal/tools"}

// TestEachFolderHasItsFloor fails for a new folder, which no rule would cover.
func TestEachFolderHasItsFloor(t *testing.T) {
	known := slices.Concat(slices.Concat(Floors...), beside, []string{"internal", "overlay", "vip", "bin", "tmp"})
	for _, parent := range []string{".", "internal"} {
		entries, err := os.ReadDir(filepath.Join(top, parent))
		if err != nil {
			t.Fatal(err)
		}
		for _, e := range entries {
			if !e.IsDir() || strings.HasPrefix(e.Name(), ".") {
				continue
			}
			if folder := filepath.Join(parent, e.Name()); !slices.Contains(known, folder) {
				t.Errorf("%s stands on no floor: move it into one of the folders that docs/ARCHITECTURE.md draws", folder)
			}
		}
	}
}

// TestFloorsAreDrawn compares the drawing in docs/ARCHITECTURE.md with Floors.
func TestFloorsAreDrawn(t *testing.T) {
	page, err := os.ReadFile(filepath.Join(top, "docs/ARCHITECTURE.md"))
	if err != nil {
		t.Fatal(err)
	}
	var drawn [][]string
	for _, row := range regexp.MustCompile(`(?m)^ ([\d ]) │ (\S+)`).FindAllStringSubmatch(string(page), -1) {
		if row[1] != " " {
			drawn = append(drawn, nil)
		}
		drawn[len(drawn)-1] = append(drawn[len(drawn)-1], row[2])
	}
	slices.Reverse(drawn)
	if !slices.EqualFunc(drawn, Floors, slices.Equal) {
		t.Errorf("docs/ARCHITECTURE.md draws the floors\n%v\nand the rules have\n%v", drawn, Floors)
	}
}
