// Package goldentest compares the results of a test's cases with a file in testdata. It is for results with many
// lines. With SHOAL_UPDATE set it writes the file, whose changes a person then reads like any other expectation.
package goldentest

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
)

const heading = "## "

// File has the expected results of one test, each below its case's name.
type File struct {
	t      testing.TB
	path   string
	update bool
	want   map[string]string // of the cases that haven't run yet
	got    strings.Builder
}

// Open reads testdata/TEST.txt. The test fails at its end if the file has a case that the test lacks.
func Open(t testing.TB) *File {
	t.Helper()
	f := &File{t: t, path: filepath.Join("testdata", t.Name()+".txt"), update: os.Getenv("SHOAL_UPDATE") != "", want: map[string]string{}}
	text, err := os.ReadFile(f.path)
	if err != nil && !f.update {
		t.Fatalf("%v: SHOAL_UPDATE=1 writes it", err)
	}
	for _, part := range strings.Split("\n"+string(text), "\n"+heading)[1:] {
		name, result, _ := strings.Cut(part, "\n")
		f.want[name] = strings.TrimRight(result, "\n")
	}
	t.Cleanup(f.close)
	return f
}

// Check compares the result of a case with the file's.
func (f *File) Check(name, got string) {
	f.t.Helper()
	got = strings.TrimRight(got, "\n")
	f.got.WriteString(heading + name + "\n" + got + "\n\n")
	want, known := f.want[name]
	delete(f.want, name)
	switch {
	case f.update:
	case !known:
		f.t.Errorf("%s lacks the case %q, or the test has it twice: SHOAL_UPDATE=1 adds it", f.path, name)
	case got != want:
		f.t.Errorf("%s: the result differs from %s (-expected, +got). If that is intended, SHOAL_UPDATE=1 records it:\n%s",
			name, f.path, Delta(want, got))
	}
}

func (f *File) close() {
	switch {
	case f.t.Failed():
	case f.update:
		if err := os.MkdirAll(filepath.Dir(f.path), 0o755); err != nil {
			f.t.Fatal(err)
		}
		if err := os.WriteFile(f.path, []byte(strings.TrimSuffix(f.got.String(), "\n")), 0o644); err != nil {
			f.t.Fatal(err)
		}
	default:
		for name := range f.want {
			f.t.Errorf("%s has the case %q, which didn't run: SHOAL_UPDATE=1 removes it", f.path, name)
		}
	}
}
