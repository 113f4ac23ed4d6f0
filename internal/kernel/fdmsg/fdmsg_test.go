package fdmsg

import (
	"errors"
	"io"
	"os"
	"path/filepath"
	"testing"
)

func TestFilesTravel(t *testing.T) {
	path := filepath.Join(t.TempDir(), "sock")
	ln, err := Listen(path)
	if err != nil {
		t.Fatal(err)
	}
	defer ln.Close()
	if st, err := os.Stat(path); err != nil || st.Mode().Perm() != 0o600 {
		t.Errorf("%v, %v: others can connect", st, err)
	}
	a, err := Dial(path)
	if err != nil {
		t.Fatal(err)
	}
	defer a.Close()
	b, err := ln.AcceptUnix()
	if err != nil {
		t.Fatal(err)
	}
	defer b.Close()

	r, w, err := os.Pipe()
	if err != nil {
		t.Fatal(err)
	}
	defer r.Close()
	if err := Send(a, "pipe", int(w.Fd())); err != nil {
		t.Fatal(err)
	}
	w.Close()
	var got string
	files, err := Receive(b, &got)
	if err != nil || got != "pipe" || len(files) != 1 {
		t.Fatalf("%q with %d files, %v", got, len(files), err)
	}
	if _, err := files[0].WriteString("hello"); err != nil {
		t.Error(err)
	}
	files[0].Close()
	if b, err := io.ReadAll(r); err != nil || string(b) != "hello" {
		t.Errorf("read %q, %v", b, err)
	}

	if err := Send(a, "text"); err != nil {
		t.Fatal(err)
	}
	var n int
	if _, err := Receive(b, &n); err == nil {
		t.Error("text is no number")
	}
	a.Close()
	if _, err := Receive(b, &got); !errors.Is(err, io.EOF) {
		t.Errorf("after the other end has gone: %v", err)
	}
}
