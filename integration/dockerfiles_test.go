package integration

import (
	"bytes"
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/shoalnet/shoal/internal/lab"
)

// dockerAt types docker's commands at a node's socket, and returns what they print.
func dockerAt(t *testing.T, s *lab.Lab, node int) func(args ...string) (string, error) {
	config := t.TempDir()
	return func(args ...string) (string, error) {
		t.Helper()
		ctx, cancel := context.WithTimeout(t.Context(), slow(time.Minute))
		defer cancel()
		cmd := exec.CommandContext(ctx, "docker", args...)
		cmd.Env = append(os.Environ(), "DOCKER_HOST=unix://"+filepath.Join(s.Nodes()[node].Dir, "run/docker.sock"), "DOCKER_CONFIG="+config)
		var out bytes.Buffer
		cmd.Stdout, cmd.Stderr = &out, &out
		err := cmd.Run()
		return strings.TrimSpace(out.String()), err
	}
}

// testDockerContainers: containers are paused, limited, compared with their image, exported
// and made images of by docker's own command.
func testDockerContainers(t *testing.T, s site) {
	busybox := needContainers(t, "docker")
	web := build(t, "amd64", map[string]string{"bin/busybox": busybox, "bin/sh": busybox}, map[string]any{"Cmd": []string{"/bin/sh", "-c", "while :; do busybox date +%s%N >/tmp/now; busybox sleep 0.05; done"}, "Env": []string{"OF=image"}})
	s.ok("node1", "shoal image load -i %s", web.archive(t, "web:1"))
	typed := dockerAt(t, s.Lab, 0)
	docker := func(want string, args ...string) string {
		t.Helper()
		out, err := typed(args...)
		if err != nil || !strings.Contains(out, want) {
			t.Fatalf("docker %s: %v: %s\nwant %q", strings.Join(args, " "), err, out, want)
		}
		return out
	}
	refused := func(want string, args ...string) {
		t.Helper()
		if out, err := typed(args...); err == nil || !strings.Contains(out, want) {
			t.Errorf("docker %s: %v: %s\nwant a refusal with %q", strings.Join(args, " "), err, out, want)
		}
	}
	now := func() string { return docker("", "cp", "c1:/tmp/now", "-") }

	docker("", "run", "-d", "--name", "c1", "--health-cmd", "busybox test -e /tmp/now", "--health-interval", "200ms", "--health-timeout", "1s", "--health-retries", "1", "--health-start-period", "1s", "web:1")
	healthy := func() {
		t.Helper()
		s.eventually(slow(10*time.Second), func() error {
			if out, err := typed("ps", "--format", "{{.Status}}"); err != nil || !strings.Contains(out, "(healthy)") {
				return fmt.Errorf("%v: %s", err, out)
			}
			return nil
		})
	}
	healthy()
	docker("c1", "pause", "c1")
	docker("(Paused)", "ps", "--filter", "name=c1", "--format", "{{.Status}}")
	docker("paused true true", "inspect", "--format", "{{.State.Status}} {{.State.Paused}} {{.State.Running}}", "c1")
	refused("is already paused", "pause", "c1")
	refused("is paused, unpause the container before exec", "exec", "c1", "/bin/busybox", "true")
	was := now()
	s.restart("node1")
	time.Sleep(1500 * time.Millisecond) // a health check would have failed by now
	if is := now(); is != was {
		t.Error("a paused program goes on")
	}
	docker("paused", "inspect", "--format", "{{.State.Status}}", "c1")
	docker("c1", "unpause", "c1")
	docker("running false", "inspect", "--format", "{{.State.Status}} {{.State.Paused}}", "c1")
	healthy()
	refused("is not paused", "unpause", "c1")

	docker("c1", "update", "--memory", "64m", "--memory-swap", "128m", "--cpus", "0.5", "--pids-limit", "50", "--restart", "on-failure:2", "c1")
	docker("67108864 134217728 500000000 50 on-failure", "inspect", "--format", "{{with .HostConfig}}{{.Memory}} {{.MemorySwap}} {{.NanoCpus}} {{.PidsLimit}} {{.RestartPolicy.Name}}{{end}}", "c1")
	docker("64MiB", "stats", "--no-stream", "--format", "{{.MemUsage}}", "c1")
	refused("smaller than already set memoryswap", "update", "--memory", "256m", "c1")

	docker("", "exec", "c1", "/bin/sh", "-c", "echo made >/data/new; busybox rm /data/seed; echo x >>/etc/passwd")
	if out := docker("", "diff", "c1"); out != "C /data\nA /data/new\nD /data/seed\nC /etc\nC /etc/passwd\nC /tmp\nA /tmp/now" {
		t.Errorf("diff: %s", out)
	}
	file := filepath.Join(t.TempDir(), "c1.tar")
	docker("", "export", "-o", file, "c1")
	if out, err := exec.Command("tar", "-xOf", file, "data/new").CombinedOutput(); err != nil || string(out) != "made\n" {
		t.Errorf("exported: %v: %s", err, out)
	}
	id := docker("sha256:", "commit", "-m", "why", "-a", "who", "-c", `CMD ["/bin/busybox", "cat", "/data/new"]`, "-c", "ENV MORE=1", "c1", "made:2")
	docker("made", "run", "--rm", "made:2")
	docker("OF=image\nMORE=1", "run", "--rm", "made:2", "/bin/busybox", "env")
	docker("who", "image", "inspect", "--format", "{{.Author}}", id)
	docker("why", "history", "--format", "{{.Comment}}", "made:2")
	docker("sha256:", "commit", "c1")
	refused("not a valid change command", "commit", "-c", "RUN x", "c1")

	// What is paused can be stopped, and what has ended keeps its files.
	docker("c1", "pause", "c1")
	docker("c1", "stop", "-t", "1", "c1")
	docker("A /data/new", "diff", "c1")
	refused("is not running", "pause", "c1")
	docker("c1", "update", "--memory", "32m", "--memory-swap", "64m", "c1")
	docker("c1", "start", "c1")
	docker("32MiB", "stats", "--no-stream", "--format", "{{.MemUsage}}", "c1")
	docker("c1", "pause", "c1")
	docker("c1", "rm", "-f", "c1")
	docker("", "create", "--name", "c2", "web:1")
	docker("from the image", "export", "c2")
	if out := docker("", "diff", "c2"); out != "" {
		t.Errorf("diff of what was never started: %s", out)
	}
}

// testDockerImages: docker's own command pulls and pushes images, and shows each layer.
func testDockerImages(t *testing.T, s *registry) {
	busybox := needContainers(t, "docker")
	web := build(t, "amd64", map[string]string{"bin/busybox": busybox, "bin/sh": busybox}, map[string]any{"Cmd": []string{"/bin/busybox", "cat", "/data/seed"}})
	s.push(web, "web", "1")
	typed := dockerAt(t, s.Lab, 0)
	says := func(args []string, want ...string) string {
		t.Helper()
		out, err := typed(args...)
		for _, w := range want {
			if err != nil || !strings.Contains(out, w) {
				t.Fatalf("docker %s: %v: %s\nwant %q", strings.Join(args, " "), err, out, w)
			}
		}
		return out
	}
	name := plain + "/web:1"
	out := says([]string{"pull", name}, "1: Pulling from web", ": Pulling fs layer", ": Pull complete", "Digest: sha256:", "Status: Downloaded newer image for "+name)
	says([]string{"pull", name}, "Status: Image is up to date for "+name)
	if quiet := says([]string{"pull", "-q", name}); quiet != name {
		t.Errorf("pull -q: %s", quiet)
	}
	if out, err := typed("pull", plain+"/nosuch:1"); err == nil || !strings.Contains(out, "is not in registry") {
		t.Errorf("pull of what is not there: %v: %s", err, out)
	}
	layer, _, _ := strings.Cut(out[strings.Index(out, "\n")+1:], ":")

	says([]string{"run", "--name", "c1", name, "/bin/sh", "-c", "echo more >/data/seed"})
	says([]string{"commit", "-c", `CMD ["/bin/busybox", "cat", "/data/seed"]`, "c1", plain + "/web:2"}, "sha256:")
	says([]string{"push", plain + "/web:2"}, "The push refers to repository ["+plain+"/web]", layer+": Layer already exists", ": Pushed", "2: digest: sha256:")
	says([]string{"push", "-q", plain + "/web:2"}, plain+"/web:2")
	if out := s.ok("node1", "shoal run --rm --node node2 --pull always %s/web:2", plain); out != "more" {
		t.Errorf("what was pushed: %s", out)
	}
	if out, err := typed("push", plain+"/nosuch:1"); err == nil || !strings.Contains(out, "does not exist locally") {
		t.Errorf("push of what is not there: %v: %s", err, out)
	}
	if out, err := typed("push", plain+"/web:9@sha256:"+strings.Repeat("0", 64)); err == nil {
		t.Errorf("push by digest: %s", out)
	}
	file := filepath.Join(t.TempDir(), "web.tar")
	says([]string{"save", "-o", file, name})
	says([]string{"load", "-i", file}, "Loaded image: "+name)
	says([]string{"load", "-q", "-i", file}, "Loaded image: "+name)

	// A worker pulls the image, and runs it.
	if out, err := dockerAt(t, s.Lab, 1)("run", "--rm", name); err != nil || !strings.Contains(out, "from the image") {
		t.Errorf("run at a worker: %v: %s", err, out)
	}
}

// testDockerSocketInTask: a container that has Docker's socket still reaches the API when the
// agent was started again.
func testDockerSocketInTask(t *testing.T, s site) {
	busybox := needContainers(t, "docker")
	web := build(t, "amd64", map[string]string{"bin/busybox": busybox, "bin/sh": busybox}, map[string]any{"Cmd": []string{"/bin/busybox", "sleep", "1000"}})
	s.ok("node1", "shoal image load -i %s", web.archive(t, "web:1"))
	typed := dockerAt(t, s.Lab, 0)
	socket := filepath.Join(s.Nodes()[0].Dir, "run/docker.sock")
	asks := func(when string) {
		t.Helper()
		// BusyBox connects to no unix socket: who is in the container's place does.
		pid, err := typed("inspect", "--format", "{{.State.Pid}}", "portainer")
		if err != nil {
			t.Fatal(pid, err)
		}
		cmd := exec.Command("docker", "ps", "--format", "{{.Names}}")
		cmd.Env = append(os.Environ(), "DOCKER_HOST=unix:///proc/"+pid+"/root/var/run/docker.sock", "DOCKER_CONFIG="+t.TempDir())
		if out, err := cmd.CombinedOutput(); err != nil || string(out) != "portainer\n" {
			t.Errorf("%s: %v: %s", when, err, out)
		}
	}
	if out, err := typed("run", "-d", "--name", "portainer", "-v", socket+":/var/run/docker.sock", "web:1"); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	asks("at first")
	s.restart("node1")
	asks("after a restart of the agent")
	if out, err := typed("restart", "-t", "0", "portainer"); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	asks("after a restart of the container")
	s.fails("node1", "hidden from tasks", "shoal run --rm -v %s:/shoal.sock web:1", s.socketOf("node1"))
}
