package integration

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/shoalnet/shoal/internal/kernel/nl"
	"github.com/shoalnet/shoal/internal/lab"
	"github.com/shoalnet/shoal/internal/runtime/cgroup"
)

// frozen returns a function that reports whether the program of a task is frozen.
func (s site) frozen(name string) func() bool {
	pid := s.task(name).Status.PID
	groups, err := os.ReadFile("/proc/" + strconv.Itoa(pid) + "/cgroup")
	found := regexp.MustCompile(`(?m)^(?:\d+:freezer|0:):(.*)$`).FindSubmatch(groups)
	if found == nil {
		s.Fatalf("process %d has the control groups %q: %v", pid, groups, err)
	}
	return func() bool { return cgroup.Frozen(string(found[1])) }
}

// TestExportThaws interrupts exports of a volume with two writers and a reader.
func TestExportThaws(t *testing.T) {
	long(t)
	t.Parallel()
	s := own(t, "thaw", lab.Options{Nodes: 1, Containers: true})
	volumes := filepath.Join(s.dataDir("node1"), "volumes")
	if err := errors.Join(os.MkdirAll(volumes, 0o711), unix.Mount("tmpfs", volumes, "tmpfs", 0, "size=600m")); err != nil {
		t.Fatal(err)
	}
	defer func() { _ = unix.Unmount(volumes, unix.MNT_DETACH) }()
	s.ok("node1", "shoal image load -i %s", boxWith(t, needContainers(t), nil).archive(t, "box:1"))
	s.ok("node1", "shoal volume create data")
	if err := os.WriteFile(filepath.Join(volumes, "data/_data/ballast"), make([]byte, 200<<20), 0o600); err != nil {
		t.Fatal(err)
	}
	// Each number is written to the first name before the last, and the ballast is read between them.
	const count = "trap exit TERM; n=0; while :; do n=$((n+1)); echo $n >> /data/a$0; echo $n >> /data/z$0; busybox usleep 2000; done"
	for _, name := range []string{"one", "two"} {
		s.ok("node1", "shoal run -d --name %s -v data:/data --health-cmd 'busybox usleep 100000' --health-interval 10ms --health-retries 1 "+
			"box:1 '%s' %[1]s", name, count)
	}
	s.ok("node1", "shoal run -d --name reader -v data:/data:ro --stop-timeout 0 box:1 'exec sleep 1000'")
	one, two := s.frozen("one"), s.frozen("two")
	clean := func(after string) {
		t.Helper()
		s.eventually(30*time.Second, func() error {
			if left, _ := filepath.Glob(filepath.Join(volumes, ".gone-*")); one() || two() || len(left) > 0 {
				return fmt.Errorf("after %s: frozen: %t and %t, copies: %v", after, one(), two(), left)
			}
			return nil
		})
	}
	export := func(want string) {
		t.Helper()
		dir := t.TempDir()
		r := s.on("node1", "bash", "-c", "set -o pipefail; shoal volume export data | tar -x --exclude ballast -C "+dir)
		if r.code != 0 || !strings.HasPrefix(r.err, want) {
			t.Fatalf("exit status %d, %q, want %q", r.code, r.err, want)
		}
		for _, name := range []string{"one", "two"} {
			a, _ := os.ReadFile(filepath.Join(dir, "a"+name))
			z, _ := os.ReadFile(filepath.Join(dir, "z"+name))
			if ahead := strings.Count(string(a), "\n") - strings.Count(string(z), "\n"); len(z) == 0 || ahead != 0 && ahead != 1 {
				t.Errorf("the first file of %s is %d lines ahead of the last, which has %d bytes", name, ahead, len(z))
			}
		}
	}
	export("data: paused one, two for ")
	clean("an export")
	if events := s.ok("node1", "shoal events --since 1h --until 0s"); strings.Contains(events, "unhealthy") {
		t.Errorf("the pause has failed a health check:\n%s", events)
	}

	docker := s.dockerCLI("node1")
	docker.must("pause one")
	if export("data: paused two for "); !one() {
		t.Error("the export has ended a user's pause")
	}

	// during runs an export, and calls harm while that has frozen the writers.
	during := func(harm func(export *exec.Cmd)) {
		t.Helper()
		cmd, netns, err := s.Command(t.Context(), "node1", "shoal", "volume", "export", "-o", filepath.Join(t.TempDir(), "x.tar"), "data")
		if err == nil {
			err = nl.Do(netns, cmd.Start)
		}
		if err != nil {
			t.Fatal(err)
		}
		for limit := time.Now().Add(time.Minute); !two() && time.Now().Before(limit); {
			time.Sleep(100 * time.Microsecond)
		}
		harm(cmd)
		_ = cmd.Wait()
	}
	for try, hit := 0, false; !hit; try++ {
		if try == 10 {
			t.Fatal("the agent was never killed during the pause")
		}
		during(func(*exec.Cmd) { _ = s.KillAgent("node1") })
		hit = two()
		if err := s.Start(t.Context(), "node1"); err != nil {
			t.Fatal(err)
		}
		s.eventually(30*time.Second, func() error {
			if r := s.on("node1", "shoal", "exec", "two", "busybox", "true"); r.code != 0 {
				return errors.New(r.err)
			}
			return nil
		})
	}
	if got := docker.must("inspect -f {{.State.Paused}} one two"); !one() || strings.Join(strings.Fields(got), " ") != "true false" {
		t.Errorf("after the agent's restart, paused: %s", got)
	}
	docker.must("unpause one")
	clean("the agent's restart")
	during(func(export *exec.Cmd) { _ = export.Process.Signal(os.Interrupt) })
	clean("Ctrl-C")
	during(func(*exec.Cmd) { s.ok("node1", "shoal exec two busybox true") })
	during(func(*exec.Cmd) { docker.must("pause two") })
	if !two() || one() {
		t.Errorf("after a user's pause during the export's, frozen: %t and %t", one(), two())
	}
	docker.must("unpause two")

	if err := unix.Mount("", volumes, "", unix.MS_REMOUNT, "size=300m"); err != nil {
		t.Fatal(err)
	}
	s.fails("node1", "no room for a temporary copy", "shoal volume export -o %s/x.tar data", t.TempDir())
	clean("a full disk")
	other := t.TempDir()
	s.ok("node1", "shoal volume export --temp-dir %s -o %s/x.tar data", other, t.TempDir())
	if left, _ := os.ReadDir(other); len(left) > 0 {
		t.Errorf("the export has left %v", left)
	}
	clean("a copy on another disk")
	docker.must("pause one two")
	export("warning: the node has no room")
	docker.must("unpause one two")
	if r := s.on("node1", "bash", "-c", "shoal volume export --no-pause data > /dev/null"); r.code != 0 || !strings.Contains(r.err, "may be inconsistent: one, two") {
		t.Errorf("--no-pause: exit status %d, %q", r.code, r.err)
	}
}
