package integration

import (
	"bufio"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"syscall"
	"testing"
	"time"
)

// TestLabForNewUser: the command that 'lab up' prints serves the page to the lab's machine, and
// a user who isn't root is told so.
func TestLabForNewUser(t *testing.T) {
	t.Parallel()
	name, shoal := labName("itnew"), filepath.Join(bin, "shoal")
	t.Cleanup(func() {
		if err := removeLab(name); err != nil {
			t.Error(err)
		}
	})
	out, err := exec.CommandContext(t.Context(), shoal, "lab", "up", "--name", name, "--nodes", "1", "--no-containers").CombinedOutput()
	m := regexp.MustCompile(`shoal (--socket \S+ ui)\b`).FindSubmatch(out)
	if err != nil || m == nil {
		t.Fatalf("lab up: %v: no command for the page in:\n%s", err, out)
	}

	page := exec.CommandContext(t.Context(), shoal, append(strings.Fields(string(m[1])), "--addr", "127.0.0.1:0")...)
	stdout, err := page.StdoutPipe()
	if err == nil {
		err = page.Start()
	}
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _, _ = page.Process.Kill(), page.Wait() }()
	link := ""
	for lines := bufio.NewScanner(stdout); link == "" && lines.Scan(); {
		link = regexp.MustCompile(`http://\S+`).FindString(lines.Text())
	}
	req, err := http.NewRequestWithContext(t.Context(), http.MethodGet, link, http.NoBody)
	if err != nil {
		t.Fatal(err)
	}
	resp, err := (&http.Client{Timeout: slow(time.Minute)}).Do(req)
	if err != nil {
		t.Fatal(err)
	}
	defer resp.Body.Close()
	if resp.StatusCode != http.StatusOK {
		t.Errorf("%s: %s", link, resp.Status)
	}

	// The binary's directory may be closed to others.
	program, err := os.Open(shoal)
	if err != nil {
		t.Fatal(err)
	}
	defer program.Close()
	user := exec.CommandContext(t.Context(), "/proc/self/fd/3", "lab", "exec", "--name", name, "node1", "--", "true")
	user.Dir, user.ExtraFiles = "/", []*os.File{program}
	user.SysProcAttr = &syscall.SysProcAttr{Credential: &syscall.Credential{Uid: 65534, Gid: 65534}}
	if out, err := user.CombinedOutput(); err == nil || !strings.Contains(string(out), "a lab needs root") {
		t.Errorf("lab exec without root: %v: %s", err, out)
	}
}
