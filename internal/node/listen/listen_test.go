package listen

import (
	"net"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/shoalnet/shoal/internal/testkit/needtest"
)

func TestSocketGroup(t *testing.T) {
	needtest.Root(t)
	path := filepath.Join(t.TempDir(), "s")
	ln, err := Unix("--socket", path)
	if err != nil {
		t.Fatal(err)
	}
	defer ln.Close()
	// The packages make the default one: without a package there is none.
	for _, name := range []string{"", DefaultGroup, "root"} {
		if err := GiveToGroup(path, name); err != nil {
			t.Errorf("%q: %v", name, err)
		}
	}
	if err := GiveToGroup(path, "no-such-group"); err == nil || !strings.Contains(err.Error(), "--socket-group no-such-group") || !strings.Contains(err.Error(), "groupadd") {
		t.Errorf("a group that is not there: %v", err)
	}
}

func TestListenUnix(t *testing.T) {
	dir := t.TempDir()
	path := filepath.Join(dir, "run", "s.sock")
	ln, err := Unix("--socket", path)
	if err != nil {
		t.Fatal(err)
	}
	if fi, err := os.Stat(path); err != nil || fi.Mode().Perm() != 0o660 {
		t.Errorf("mode of the socket: %v, %v", fi.Mode(), err)
	}
	if _, err := Unix("--socket", path); err == nil || !strings.Contains(err.Error(), "another agent answers at "+path) {
		t.Errorf("a socket that answers: %v", err)
	}
	ln.(*net.UnixListener).SetUnlinkOnClose(false) // as a killed agent leaves it
	ln.Close()
	ln, err = Unix("--socket", path)
	if err != nil {
		t.Errorf("a stale socket: %v", err)
	} else {
		ln.Close()
	}
	file := filepath.Join(dir, "file")
	if err := os.WriteFile(file, []byte("mine"), 0o600); err != nil {
		t.Fatal(err)
	}
	if _, err := Unix("--socket", file); err == nil || !strings.Contains(err.Error(), "is not a socket") {
		t.Errorf("a file: %v", err)
	}
	if b, _ := os.ReadFile(file); string(b) != "mine" {
		t.Error("a file that is no socket was touched")
	}
}

func TestFreePortHasNoOwner(t *testing.T) {
	if o := PortOwner("tcp", 1); o != "" {
		t.Errorf("port 1 is held by %s", o)
	}
}
