package doctest

import (
	"io/fs"
	"os"
	"regexp"
	"testing"
)

func TestMapNamesFilesThatExist(t *testing.T) {
	named := regexp.MustCompile("`([^`\\s]+/[^`\\s]+\\.go)`").FindAllStringSubmatch(read(t, "docs/ARCHITECTURE.md"), -1)
	if len(named) < 40 {
		t.Fatalf("found %d files in docs/ARCHITECTURE.md, want at least those of its trails", len(named))
	}
	for _, file := range named {
		if _, err := fs.Stat(os.DirFS("../../.."), file[1]); err != nil {
			t.Errorf("docs/ARCHITECTURE.md names %s: give the file's present path from the top folder: %v", file[1], err)
		}
	}
}
