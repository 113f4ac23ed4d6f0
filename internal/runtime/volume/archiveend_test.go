package volume

import (
	"bytes"
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"testing"
)

func TestZerosAreNotTheEndOfAnArchive(t *testing.T) {
	dir := t.TempDir()
	for _, name := range []string{"a", "b", "c"} {
		if err := os.WriteFile(filepath.Join(dir, name), bytes.Repeat([]byte(name), 30000), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	var exported bytes.Buffer
	if err := Export(t.Context(), dir, &exported); err != nil {
		t.Fatal(err)
	}
	own := exported.Bytes()
	zeroed := func(from, to int) []byte {
		b := slices.Clone(own)
		clear(b[from:to])
		return b
	}
	for name, b := range map[string][]byte{
		"only zeros":          make([]byte, 1000000),
		"no entry":            make([]byte, 10240),
		"zeros from the half": zeroed(len(own)/2, len(own)),
		"zeros in the middle": zeroed(20000, 45000),
		"two archives":        slices.Concat(own, own),
	} {
		if err := Import(t.Context(), t.TempDir(), bytes.NewReader(b)); !errors.Is(err, ErrArchive) {
			t.Errorf("%s: %v, want ErrArchive", name, err)
		}
	}

	whole := map[string][]byte{
		"Shoal's":           own,
		"with a log's line": slices.Concat(own, []byte("done\n")),
		"filled by dd":      slices.Concat(own, make([]byte, 1<<20-len(own))),
	}
	for _, flag := range []string{"-b1", "-b20", "-b126", "-b2048", "-z"} {
		b, err := exec.CommandContext(t.Context(), "tar", "-c", flag, "-C", dir, ".").Output()
		if err != nil {
			t.Fatal(err)
		}
		whole["tar "+flag] = b
	}
	for name, b := range whole {
		to := t.TempDir()
		err := Import(t.Context(), to, bytes.NewReader(b))
		if files, _ := os.ReadDir(to); err != nil || len(files) != 3 {
			t.Errorf("%s: %d files: %v", name, len(files), err)
		}
	}
}
