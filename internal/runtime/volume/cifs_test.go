package volume

import (
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"golang.org/x/sys/unix"
)

func TestMountOptions(t *testing.T) {
	for _, c := range []struct {
		o, hidden string
		want      []string
	}{
		{"", "", nil},
		{"rw", "rw", []string{"rw"}},
		{",rw,,noatime,", "rw,noatime", []string{"rw", "noatime"}},
		{"username=u,password=a,rw", "username=…,password=…,rw", []string{"username=u", "password=a", "rw"}},
		{"name=admin,secret=KEY,addr=192.0.2.1", "name=…,secret=…,addr=192.0.2.1", []string{"name=admin", "secret=KEY", "addr=192.0.2.1"}},
		{"password=a,,b,rw", "password=…,rw", []string{"password=a,,b", "rw"}},
		{"pass=a,,,,b,,", "pass=…", []string{"pass=a,,,,b,,"}},
		{"PASSWORD=,,a", "PASSWORD=…", []string{"PASSWORD=,,a"}},
	} {
		if got := mountOptions(c.o); !slices.Equal(got, c.want) {
			t.Errorf("%q: %q, want %q", c.o, got, c.want)
		}
		if got := hideValues(c.o); got != c.hidden {
			t.Errorf("%q is shown as %q, want %q", c.o, got, c.hidden)
		}
	}
}

// TestCIFS uses a share of a real SMB server, which needs the kernel of the virtual machine.
func TestCIFS(t *testing.T) {
	if os.Getenv("SHOAL_TEST_VM") == "" {
		t.Skip("needs a kernel with CIFS: runs in the virtual machine")
	}
	dir := t.TempDir()
	share, state := filepath.Join(dir, "share"), filepath.Join(dir, "state")
	if err := errors.Join(os.Mkdir(share, 0o777), os.Mkdir(state, 0o755)); err != nil {
		t.Fatal(err)
	}
	conf := filepath.Join(state, "smb.conf")
	text := "[global]\ninterfaces = lo\nbind interfaces only = yes\ndisable netbios = yes\nload printers = no\n"
	for _, of := range []string{"private dir", "lock directory", "state directory", "cache directory", "pid directory", "ncalrpc dir"} {
		text += of + " = " + state + "\n"
	}
	text += "log file = " + state + "/log\n[data]\npath = " + share + "\nread only = no\nforce user = root\n"
	if err := os.WriteFile(conf, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	const server = `modprobe cifs && printf 'se,cret\nse,cret\n' | smbpasswd -c "$0" -s -a nobody && smbd -D -s "$0" &&
for i in $(seq 100); do [ -z "$(ss -Hltn sport = :445)" ] || exit 0; sleep 0.1; done; exit 1`
	if out, err := exec.Command("sh", "-c", server, conf).CombinedOutput(); err != nil {
		t.Fatalf("start the SMB server: %v: %s", err, out)
	}
	t.Cleanup(func() {
		if pid, err := os.ReadFile(filepath.Join(state, "smbd.pid")); err == nil {
			_ = exec.Command("kill", strings.TrimSpace(string(pid))).Run()
		}
	})

	s := &Store{Dir: t.TempDir()}
	options := func(o string) map[string]string {
		return map[string]string{"type": "cifs", "device": "//localhost/data", "o": o}
	}
	v, release, err := s.Use(t.Context(), Volume{Name: "site", Options: options("username=nobody,password=se,,cret,uid=1000,file_mode=0640")}, nil)
	if err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(filepath.Join(v.Path, "a"), []byte("x"), 0o600); err != nil {
		t.Error(err)
	}
	var st unix.Stat_t
	if err := unix.Stat(filepath.Join(v.Path, "a"), &st); err != nil || st.Uid != 1000 || st.Mode&0o777 != 0o640 {
		t.Errorf("the options are not followed: owner %d, mode %o, %v", st.Uid, st.Mode, err)
	}
	release()
	if err := s.Remove("site"); err != nil {
		t.Error(err)
	}
	if b, err := os.ReadFile(filepath.Join(share, "a")); err != nil || string(b) != "x" {
		t.Errorf("the server has %q, %v", b, err)
	}
	_, _, err = s.Use(t.Context(), Volume{Name: "wrong", Options: options("username=nobody,password=other,,words")}, nil)
	if err == nil || !strings.Contains(err.Error(), "check that the server lets this node in") || strings.Contains(err.Error(), "words") || strings.Contains(err.Error(), "other") {
		t.Errorf("with a wrong password: %v", err)
	}
}
