package integration

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/shoalnet/shoal/internal/lab"
	"github.com/shoalnet/shoal/internal/testkit/imagefile"
)

// script is an executable file of an image.
func script(name, text string) imagefile.File {
	return imagefile.File{Name: name, Mode: 0o755, Data: []byte(text)}
}

// pack writes an image of busybox and further files as an archive.
func pack(t *testing.T, arch, busybox, name string, config map[string]any, files ...imagefile.File) string {
	t.Helper()
	b, err := os.ReadFile(busybox)
	if err != nil {
		t.Fatal(err)
	}
	layer := []imagefile.File{{Name: "bin", Mode: 0o755}, {Name: "etc", Mode: 0o755}, {Name: "dev", Mode: 0o755}, {Name: "proc", Mode: 0o755}, {Name: "sys", Mode: 0o755}, {Name: "tmp", Mode: 0o1777},
		{Name: "bin/busybox", Mode: 0o755, Data: b}, {Name: "bin/sh", Mode: 0o777, Link: "busybox"}}
	i, err := imagefile.New(arch, config, append(layer, files...)...)
	if err != nil {
		t.Fatal(err)
	}
	return anImage{i}.archive(t, name)
}

// testWhatImagesSay: what an image, or the command line, says of a task is followed as
// Docker follows it.
func testWhatImagesSay(t *testing.T, s site) {
	busybox := needContainers(t)
	env := []string{"PATH=/bin"}

	// One that names no platform, with a shell that only it has, and systemd's stop signal.
	box := pack(t, "", busybox, "box:1", map[string]any{"Env": env, "StopSignal": "SIGRTMIN+3", "Shell": []string{"/bin/own-shell", "-c"},
		"Healthcheck": map[string]any{"Test": []string{"CMD-SHELL", "true"}, "Interval": int64(100 * time.Millisecond)}},
		script("bin/own-shell", "#!/bin/sh\necho \"$@\" >> /tmp/checks\nexec /bin/sh \"$@\"\n"),
		script("bin/orderly", "#!/bin/sh\ntrap 'echo asked to stop; exit 0' 37\necho ready\nwhile :; do busybox sleep 0.1; done\n"),
		script("entry/crlf", "#!/bin/sh\r\necho hello\r\n"), script("entry/python", "#!/usr/bin/python3\n"), script("entry/text", "echo hello\n"),
		script("entry/s390x", "\x7fELF\x02\x02\x01\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x02\x00\x16"+strings.Repeat("\x00", 100)),
		imagefile.File{Name: "entry/plain", Mode: 0o644, Data: []byte("#!/bin/sh\n")})
	s.ok("node1", "shoal image load -i %s", box)
	s.ok("node1", "shoal run -d --name orderly box:1 orderly")
	s.eventually(20*time.Second, func() error {
		if r := s.on("node1", "shoal", "exec", "orderly", "/bin/busybox", "cat", "/tmp/checks"); !strings.Contains(r.out, "-c true") {
			return fmt.Errorf("the image's shell was asked for %q (%s)", r.out, r.err)
		}
		return nil
	})
	s.ok("node1", "shoal stop orderly")
	if got := s.ok("node1", "shoal logs orderly"); got != "ready\nasked to stop" {
		t.Errorf("output of one that stops at SIGRTMIN+3: %q", got)
	}
	s.fails("node1", `signal "SIGWHAT" is unknown`, "shoal run --stop-signal SIGWHAT box:1 orderly")
	s.fails("node1", `signal "RTMIN+99" is unknown`, "shoal svc create --name web --stop-signal RTMIN+99 box:1 orderly")

	// A program that can't be executed is a failure with its reason, and Docker's status.
	for _, c := range []struct {
		code int
		what string
		want string
	}{
		{127, "/entry/crlf", "ends in CR LF"}, {127, "/entry/python", "/usr/bin/python3: no such file or directory"}, {126, "/entry/text", "neither a program for Linux nor a script"},
		{126, "/entry/s390x", "is a program for s390x"}, {126, "/entry/plain", "chmod +x"}, {126, "/entry", "is a directory"}, {127, "nosuch", "in no directory of PATH"}, {127, "/nosuch", "no such file or directory"},
	} {
		if r := s.on("node1", "shoal", "run", "--rm", "--entrypoint", c.what, "box:1"); r.code != c.code || !strings.Contains(r.err, c.want) {
			t.Errorf("run %s: %d, %q; want %d, %q", c.what, r.code, r.err, c.code, c.want)
		}
	}
	if r := s.on("node1", words("shoal run --rm --init --entrypoint /entry/crlf box:1")...); r.code != 127 || !strings.Contains(r.err, "ends in CR LF") {
		t.Errorf("with an init: %d, %q", r.code, r.err)
	}
	s.ok("node1", "shoal svc create -d --no-resolve-image --name broken --restart-condition none --entrypoint /entry/crlf box:1")
	s.eventually(20*time.Second, func() error {
		if got := s.ok("node1", "shoal svc ps broken"); !strings.Contains(got, "ends in CR LF") {
			return fmt.Errorf("svc ps says %q", got)
		}
		return nil
	})
	// A viewer may read why an image is missing, but not an error that quotes a variable.
	s.ok("node1", "shoal svc create -d --no-resolve-image --name lost --restart-condition none -e PATH=/secret-value --entrypoint nosuch box:1")
	s.says("shoal svc ps --no-trunc lost", "/secret-value")
	if got := s.ok("node1", "shoal svc ps -o json lost"); !strings.Contains(got, `"cant-start"`) || strings.Contains(got, `"no-image"`) {
		t.Errorf("the cause of a missing program: %s", got)
	}
	own := filepath.Join(t.TempDir(), "own")
	if err := os.WriteFile(own, []byte("#!/bin/sh\r\n"), 0o755); err != nil {
		t.Fatal(err)
	}
	if r := s.on("node1", "shoal", "run", "--rm", "--", own); r.code != 127 || !strings.Contains(r.err, "ends in CR LF") {
		t.Errorf("a program of the node: %d, %q", r.code, r.err)
	}

	// A service's entrypoint is a command line.
	const line = `sh -c 'echo "a  b" $0; busybox head -c 40000 /dev/zero | busybox tr "\0" x'`
	if r := s.on("node1", "shoal", "svc", "create", "--no-resolve-image", "--name", "words", "--mode", "replicated-job", "--no-healthcheck", "--entrypoint", line, "box:1"); r.code != 0 {
		t.Errorf("a service with a command line as its entrypoint: %d, %s", r.code, r.err)
	}
	if got := s.ok("node1", "shoal svc logs --raw -t words"); strings.Count(got, "\n") != 1 || !strings.Contains(got, "a  b sh\n") || !strings.HasSuffix(got, "Z "+strings.Repeat("x", 40000)) {
		t.Errorf("output: %d lines, %.200q", 1+strings.Count(got, "\n"), got)
	}
	s.ok("node1", "shoal svc rm broken words")
}

// TestSharedNetwork: a program behind another's network has its addresses, names and host
// name, also after that one was started again.
func TestSharedNetwork(t *testing.T) {
	long(t)
	t.Parallel()
	busybox := needContainers(t)
	s := own(t, "nsh", lab.Options{Nodes: 2, Containers: true})
	box := pack(t, "amd64", busybox, "box:1", map[string]any{"Env": []string{"PATH=/bin"}})
	s.ok("node1", "shoal image load -i %s --node node2", box)
	s.ok("node1", "shoal net create app")
	s.ok("node1", "shoal run -d --name vpn --hostname tunnel --node node2 --network app --add-host peer:10.9.8.7 box:1 busybox sleep 1000")
	s.ok("node1", "shoal run -d --name app --network container:vpn box:1 busybox sleep 1000")
	const see = "busybox sh -c 'busybox hostname; busybox cat /etc/hosts /etc/resolv.conf; busybox ip -o -4 addr show eth0; busybox nslookup vpn'"
	same := func() {
		t.Helper()
		s.eventually(30*time.Second, func() error {
			a, b := s.on("node1", words("shoal exec vpn "+see)...), s.on("node1", words("shoal exec app "+see)...)
			if a.code != 0 || a.out != b.out || !strings.Contains(a.out, "tunnel") || !strings.Contains(a.out, "10.9.8.7") {
				return fmt.Errorf("vpn sees %d %s%s, app %d %s%s", a.code, a.out, a.err, b.code, b.out, b.err)
			}
			return nil
		})
	}
	same()
	if got := s.ok("node1", "shoal run --rm --network container:vpn box:1 busybox hostname"); got != "tunnel" {
		t.Errorf("in the foreground: %q", got)
	}
	if got := s.ok("node1", "shoal run --rm --network container:vpn -- hostname"); got != "tunnel" {
		t.Errorf("a program of the node: %q", got)
	}
	if got := s.ok("node1", "shoal inspect -f '{{.HostConfig.NetworkMode}}' app"); got != "container:"+s.task("vpn").ID {
		t.Errorf("inspect: %q", got)
	}
	for flag, want := range map[string]string{"-p 80:80": "port publishing", "--hostname x": "hostname and the network mode", "--dns 10.0.0.1": "dns and the network mode", "--network app": "can't be combined with other networks", "--node node1": "is on node node2"} {
		s.fails("node1", want, "shoal run --network container:vpn %s box:1 busybox true", flag)
	}

	// Its agent is killed: both go on. It is started again: the other follows.
	before := s.task("app").Status.PID
	if err := s.KillAgent("node2"); err != nil {
		t.Fatal(err)
	}
	if err := s.Start(t.Context(), "node2"); err != nil {
		t.Fatal(err)
	}
	same()
	if now := s.task("app").Status.PID; now != before {
		t.Errorf("program %d after the agent's restart, %d before", now, before)
	}
	s.ok("node1", "shoal stop -t 0 vpn")
	s.eventually(20*time.Second, func() error {
		if got := s.ok("node1", "shoal ps --no-trunc"); !strings.Contains(got, "no network until task vpn") {
			return fmt.Errorf("ps says %s", got)
		}
		return nil
	})
	s.fails("node1", "non running container", "shoal run --network container:vpn box:1 busybox true")
	s.ok("node1", "shoal start vpn")
	same()
	s.ok("node1", "shoal rm -f vpn app")
	s.eventually(30*time.Second, s.containersLeft)
}
