package ui

import (
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"
)

// TestDist checks that what is served was made of the source that is here.
func TestDist(t *testing.T) {
	files, err := os.ReadDir("web/src")
	if err != nil {
		t.Fatal(err)
	}
	names := []string{}
	for _, f := range files {
		names = append(names, "src/"+f.Name())
	}
	slices.Sort(names)
	sum := sha256.New()
	for _, name := range append([]string{"build.mjs", "package-lock.json"}, names...) {
		b, err := os.ReadFile("web/" + name)
		if err != nil {
			t.Fatal(err)
		}
		fmt.Fprintf(sum, "%s %d\n", name, len(b))
		sum.Write(b)
	}
	was, err := dist.ReadFile("dist/" + sumFile)
	if err != nil {
		t.Fatal(err)
	}
	if got := hex.EncodeToString(sum.Sum(nil)); got != strings.TrimSpace(string(was)) {
		t.Errorf("internal/feature/ui/dist was made of another source: run 'make ui'")
	}
	lock, err := os.ReadFile("web/package-lock.json")
	if err != nil {
		t.Fatal(err)
	}
	if strings.Contains(string(lock), `"resolved"`) || strings.Contains(string(lock), "://") && strings.Contains(string(lock), ".tgz") {
		t.Error("package-lock.json has download addresses: npm takes packages from where it is set up to")
	}
}
