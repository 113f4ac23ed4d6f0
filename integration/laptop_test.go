package integration

import (
	"bufio"
	"bytes"
	"context"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"time"

	"github.com/shoalnet/shoal/internal/kernel/nl"
)

// nobody is the user of laptops.
const nobody = 65534

// laptop is a machine outside of the cluster, whose user isn't root.
type laptop struct {
	site
	home string
}

// laptop returns a machine without a context.
func (s site) laptop() laptop {
	s.Helper()
	home, err := os.MkdirTemp("", "shoal-laptop-")
	if err != nil {
		s.Fatal(err)
	}
	s.Cleanup(func() { _ = os.RemoveAll(home) })
	if err := os.Chown(home, nobody, nobody); err != nil {
		s.Fatal(err)
	}
	l := laptop{s, home}
	l.install(filepath.Join(bin, "shoal"), "shoal")
	return l
}

// install copies a program into the home. The user may be unable to enter the program's own directory.
func (l laptop) install(program, name string) {
	l.Helper()
	if out, err := exec.Command("install", "-m", "755", program, filepath.Join(l.home, name)).CombinedOutput(); err != nil {
		l.Fatalf("install: %v: %s", err, out)
	}
}

// invite creates a user, and returns a laptop with its context.
func (s site) invite(name, flags string) laptop {
	s.Helper()
	l := s.laptop()
	l.must("shoal context add prod %s", s.ok("node1", "shoal user create -q %s %s", name, flags))
	l.must("shoal context use prod")
	return l
}

func (l laptop) file(name, text string) {
	l.Helper()
	if err := os.WriteFile(filepath.Join(l.home, name), []byte(text), 0o644); err != nil {
		l.Fatal(err)
	}
}

// start starts a line. The command is killed when the test ends.
func (l laptop) start(out io.Writer, line string, args ...any) *exec.Cmd {
	l.Helper()
	ctx, cancel := context.WithTimeout(l.Context(), slow(5*time.Minute))
	l.Cleanup(cancel)
	argv := words(fmt.Sprintf(line, args...))
	if argv[0] == "shoal" {
		argv[0] = filepath.Join(l.home, "shoal")
	}
	cmd := exec.CommandContext(ctx, argv[0], argv[1:]...)
	cmd.Dir, cmd.Env = l.home, []string{"HOME=" + l.home, "PATH=" + l.home + ":" + os.Getenv("PATH")}
	cmd.Stdout, cmd.Stderr, cmd.WaitDelay = out, out, time.Second
	cmd.SysProcAttr = &syscall.SysProcAttr{Credential: &syscall.Credential{Uid: nobody, Gid: nobody}}
	if err := nl.Do("shoal-"+l.Name+"-underlay", cmd.Start); err != nil {
		l.Fatalf("%s: %v", argv[0], err)
	}
	return cmd
}

func (l laptop) try(line string, args ...any) (string, error) {
	l.Helper()
	var out bytes.Buffer
	err := l.start(&out, line, args...).Wait()
	return strings.TrimSpace(out.String()), err
}

func (l laptop) must(line string, args ...any) string {
	l.Helper()
	out, err := l.try(line, args...)
	if err != nil {
		l.Fatalf("%s: %v: %s", fmt.Sprintf(line, args...), err, out)
	}
	return out
}

// shows checks that a line succeeds, and prints a text.
func (l laptop) shows(want, line string, args ...any) {
	l.Helper()
	if out, err := l.try(line, args...); err != nil || !strings.Contains(out, want) {
		l.Errorf("%s: %v: %s\nwant %q", fmt.Sprintf(line, args...), err, out, want)
	}
}

// refuses checks that a line fails, and prints a text.
func (l laptop) refuses(want, line string, args ...any) {
	l.Helper()
	if out, err := l.try(line, args...); err == nil || !strings.Contains(out, want) {
		l.Errorf("%s: %v: %s\nwant a refusal with %q", fmt.Sprintf(line, args...), err, out, want)
	}
}

// stream starts a line that goes on, and returns when it has printed a text. ended gets the rest of its output.
func (l laptop) stream(want, line string, args ...any) (ended <-chan string) {
	l.Helper()
	r, w := io.Pipe()
	cmd := l.start(w, line, args...)
	go func() { _ = w.CloseWithError(cmd.Wait()) }()
	lines := bufio.NewReader(r)
	for seen := ""; !strings.Contains(seen, want); {
		text, err := lines.ReadString('\n')
		if seen += text; err != nil {
			l.Fatalf("%s: %v: %s", fmt.Sprintf(line, args...), err, seen)
		}
	}
	rest := make(chan string, 1)
	go func() {
		b, err := io.ReadAll(lines)
		rest <- fmt.Sprint(string(b), err)
	}()
	return rest
}

// shell runs a script, and returns all that it prints.
func (l laptop) shell(script string) (string, error) {
	l.Helper()
	l.file("script.sh", script)
	return l.try("bash -o pipefail script.sh")
}
