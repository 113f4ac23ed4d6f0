package integration

import (
	"bytes"
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"time"

	"github.com/shoalnet/shoal/internal/kernel/nl"
)

// dockerCLI types docker's commands at a node's socket.
type dockerCLI struct {
	site
	host, config string
}

func (s site) dockerCLI(node string) dockerCLI {
	return dockerCLI{s, "unix://" + filepath.Join(s.Dir, node, "run/docker.sock"), s.TempDir()}
}

// program runs a client of Docker's API, and returns all that it prints.
func (d dockerCLI) program(stdin string, argv ...string) (string, error) {
	ctx, cancel := context.WithTimeout(context.Background(), slow(3*time.Minute))
	defer cancel()
	cmd := exec.CommandContext(ctx, argv[0], argv[1:]...)
	cmd.Env = append(os.Environ(), "DOCKER_HOST="+d.host, "DOCKER_CONFIG="+d.config)
	var out bytes.Buffer
	cmd.Stdin, cmd.Stdout, cmd.Stderr = strings.NewReader(stdin), &out, &out
	err := cmd.Run()
	return strings.TrimSpace(out.String()), err
}

func (d dockerCLI) try(line string, args ...any) (string, error) {
	return d.program("", words("docker "+fmt.Sprintf(line, args...))...)
}

func (d dockerCLI) must(line string, args ...any) string {
	d.Helper()
	out, err := d.try(line, args...)
	if err != nil {
		d.Fatalf("docker %s: %v: %s", fmt.Sprintf(line, args...), err, out)
	}
	return out
}

// prints checks all that a command prints.
func (d dockerCLI) prints(want, line string, args ...any) {
	d.Helper()
	if got := d.must(line, args...); got != want {
		d.Errorf("docker %s prints %q, want %q", fmt.Sprintf(line, args...), got, want)
	}
}

// comesTo waits until a command prints a text.
func (d dockerCLI) comesTo(want, line string, args ...any) {
	d.Helper()
	d.eventually(slow(time.Minute), func() error {
		if got, err := d.try(line, args...); err != nil || got != want {
			return fmt.Errorf("docker %s prints %q (%w), want %q", fmt.Sprintf(line, args...), got, err, want)
		}
		return nil
	})
}

func (d dockerCLI) refuses(want, line string, args ...any) {
	d.Helper()
	if out, err := d.try(line, args...); err == nil || !strings.Contains(out, want) {
		d.Errorf("docker %s: %v: %s\nwant a refusal with %q", fmt.Sprintf(line, args...), err, out, want)
	}
}

// events returns the events up to now, one on each line.
func (d dockerCLI) events(flags string) string {
	d.Helper()
	return d.must("events --since 1 --until %s %s", time.Now().Format(time.RFC3339Nano), flags)
}

// loadBox gives nodes the image box:1, with busybox and whoami.
func (s site) loadBox(nodes ...string) {
	s.Helper()
	busybox := needContainers(s.T, "docker")
	image := build(s.T, "amd64",
		map[string]string{"bin/whoami": bin + "/whoami", "bin/busybox": busybox, "bin/sh": busybox},
		map[string]any{"Cmd": []string{"whoami"}, "Env": []string{"PATH=/bin"}}).archive(s.T, "box:1")
	for _, node := range nodes {
		s.dockerCLI(node).must("load -i %s", image)
	}
}

// daemon runs a program in a node's network until the test ends, or until stop is called.
func (s site) daemon(node string, argv ...string) (p *os.Process, stop func()) {
	s.Helper()
	ctx, cancel := context.WithCancel(context.Background())
	cmd, netns, err := s.Command(ctx, node, argv...)
	var log bytes.Buffer
	if err == nil {
		cmd.Stdout, cmd.Stderr = &log, &log
		err = nl.Do(netns, cmd.Start)
	}
	if err != nil {
		s.Fatalf("%s: %v: run scripts/setup test", argv[0], err)
	}
	stop = func() {
		if cancel(); cmd.ProcessState == nil {
			_ = cmd.Process.Signal(syscall.SIGCONT)
			if _ = cmd.Wait(); s.Failed() {
				s.Logf("%s: %s", argv[0], log.Bytes()[max(log.Len()-2000, 0):])
			}
		}
	}
	s.Cleanup(stop)
	return cmd.Process, stop
}

// tempFile writes a file into a new directory, and returns its path.
func (s site) tempFile(name, text string) string {
	s.Helper()
	path := filepath.Join(s.TempDir(), name)
	if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
		s.Fatal(err)
	}
	return path
}
