package api

import (
	"io"
	"net"
	"path/filepath"
	"testing"
)

func TestUnreadInputDoesNotResetTheClient(t *testing.T) {
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	ln, err := net.Listen("unix", filepath.Join(t.TempDir(), "s"))
	must(err)
	defer ln.Close()
	caller, err := net.Dial("unix", ln.Addr().String())
	must(err)
	conn, err := ln.Accept()
	must(err)
	_, err = io.WriteString(caller, "input that the program never reads")
	must(err)
	_, err = io.WriteString(conn, "output")
	must(err)
	closed := make(chan error)
	go func() {
		endOutput(t.Context(), conn)
		closed <- conn.Close()
	}()
	if got, err := io.ReadAll(caller); err != nil || string(got) != "output" {
		t.Errorf("the client read %q, %v", got, err)
	}
	must(caller.Close())
	must(<-closed)
}
