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

// exportOfSamples returns a directory with a large, a small and a sparse file, and its archive.
func exportOfSamples(t *testing.T) (dir string, archive []byte) {
	dir = t.TempDir()
	err := errors.Join(os.WriteFile(filepath.Join(dir, "a"), bytes.Repeat([]byte("row "), 3000), 0o600),
		os.WriteFile(filepath.Join(dir, "b"), []byte("odd"), 0o644), os.WriteFile(filepath.Join(dir, "c"), []byte("head"), 0o644),
		os.Truncate(filepath.Join(dir, "c"), 1<<20))
	var out bytes.Buffer
	if err := errors.Join(err, Export(t.Context(), dir, &out)); err != nil {
		t.Fatal(err)
	}
	return dir, out.Bytes()
}

func TestImportNoticesEveryZeroedBlock(t *testing.T) {
	_, archive := exportOfSamples(t)
	if err := Import(t.Context(), t.TempDir(), bytes.NewReader(archive)); err != nil {
		t.Fatal(err)
	}
	for at := 0; at < len(archive); at += blockSize {
		for _, end := range []int{at + blockSize, len(archive)} {
			b := slices.Clone(archive)
			clear(b[at:end])
			err := Import(t.Context(), t.TempDir(), bytes.NewReader(b))
			if !bytes.Equal(b, archive) && !errors.Is(err, ErrArchive) {
				t.Errorf("zeros from byte %d to %d of %d: %v", at, end, len(b), err)
			}
		}
	}
}

func TestTarUnpacksAnExport(t *testing.T) {
	dir, archive := exportOfSamples(t)
	to := t.TempDir()
	tar := exec.CommandContext(t.Context(), "tar", "-x", "-C", to)
	tar.Stdin = bytes.NewReader(archive)
	if said, err := tar.CombinedOutput(); err != nil || len(said) > 0 {
		t.Fatalf("tar: %v: %s", err, said)
	}
	if said, err := exec.CommandContext(t.Context(), "diff", "-r", dir, to).CombinedOutput(); err != nil {
		t.Errorf("%v: %s", err, said)
	}
}

func TestDamagedImportChangesNothing(t *testing.T) {
	_, archive := exportOfSamples(t)
	s := &Store{Dir: filepath.Join(t.TempDir(), "volumes")}
	if err := s.Replace(t.Context(), "old", bytes.NewReader(archive), nil); err != nil {
		t.Fatal(err)
	}
	archive[bytes.Index(archive, []byte("row "))] = 'R'
	for _, name := range []string{"old", "new"} {
		if err := s.Replace(t.Context(), name, bytes.NewReader(archive), nil); !errors.Is(err, ErrArchive) {
			t.Errorf("import of %s: %v", name, err)
		}
	}
	if b, err := os.ReadFile(filepath.Join(s.data("old"), "a")); !bytes.HasPrefix(b, []byte("row ")) {
		t.Errorf("the volume has changed: %.8q, %v", b, err)
	}
	if _, err := s.Get("new"); !errors.Is(err, ErrNotFound) {
		t.Errorf("an empty volume is left: %v", err)
	}
}
