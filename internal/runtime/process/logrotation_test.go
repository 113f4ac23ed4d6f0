package process

import (
	"bufio"
	"io"
	"os"
	"path/filepath"
	"slices"
	"testing"
)

// atEnd calls a function when its reader ends for the first time.
type atEnd struct {
	io.Reader
	then func()
}

func (a *atEnd) Read(b []byte) (int, error) {
	n, err := a.Reader.Read(b)
	if then := a.then; err == io.EOF && then != nil {
		a.then = nil
		then()
	}
	return n, err
}

// TestLastLinesBeforeARotation: the writer fills and rotates the file just after the reader has reached its end.
func TestLastLinesBeforeARotation(t *testing.T) {
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	for kind, rotate := range map[string]func(string) error{
		"renamed": func(path string) error { return os.Rename(path, rotated(path, 1)) },
		"removed": os.Remove,
	} {
		path := filepath.Join(t.TempDir(), logFile)
		must(os.WriteFile(path, []byte("a\n"), 0o600))
		r, err := openOldest(path)
		must(err)
		r.br = bufio.NewReader(&atEnd{r.f, func() {
			must(os.WriteFile(path, []byte("a\nb\n"), 0o600))
			must(rotate(path))
			must(os.WriteFile(path, []byte("c\n"), 0o600))
		}})
		var got []string
		for {
			line, _, ok, err := r.next()
			must(err)
			if !ok {
				break
			}
			got = append(got, string(line))
		}
		r.close()
		if want := []string{"a", "b", "c"}; !slices.Equal(got, want) {
			t.Errorf("the file is %s: read %q, want %q", kind, got, want)
		}
	}
}
