package integration

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/moby/profiles/seccomp"

	"github.com/shoalnet/shoal/internal/lab"
	"github.com/shoalnet/shoal/internal/testkit/imagefile"
)

// debian is an image in which programs of this machine's Debian packages run, once its
// /usr is mounted: withUsr.
func debian(t *testing.T) anImage {
	t.Helper()
	var layer []imagefile.File
	for _, d := range []string{"usr", "etc", "dev", "proc", "sys", "var", "run", "root", "home"} {
		layer = append(layer, imagefile.File{Name: d, Mode: 0o755})
	}
	for _, d := range []string{"bin", "sbin", "lib", "lib64"} {
		layer = append(layer, imagefile.File{Name: d, Mode: 0o777, Link: "usr/" + d})
	}
	layer = append(layer, imagefile.File{Name: "var/run", Mode: 0o777, Link: "/run"}, imagefile.File{Name: "tmp", Mode: 0o1777},
		imagefile.File{Name: "etc/passwd", Mode: 0o644, Data: []byte("root:x:0:0:root:/root:/bin/sh\nweb:x:1000:1000::/home:/bin/sh\n")},
		imagefile.File{Name: "etc/group", Mode: 0o644, Data: []byte("root:x:0:\nweb:x:1000:\nextra:x:2000:web\n")})
	i, err := imagefile.New("amd64", map[string]any{"Cmd": []string{"sh"}}, layer...)
	if err != nil {
		t.Fatal(err)
	}
	return anImage{i}
}

const withUsr = "--mount type=bind,source=/usr,target=/usr,readonly"

// TestInside: real programs find in their containers what Docker's give them.
func TestInside(t *testing.T) {
	long(t)
	t.Parallel()
	needContainers(t, "java", "dnsmasq", "dig", "nginx", "unshare")
	s := own(t, "in", lab.Options{Nodes: 1, Containers: true})
	s.ok("node1", "shoal image load -i %s", debian(t).archive(t, "debian:1"))
	s.ok("node1", "shoal net create app")

	t.Run("limits", func(t *testing.T) {
		s := site{t, s.Lab}
		java, err := exec.LookPath("java")
		if err == nil {
			java, err = filepath.EvalSymlinks(java) // /etc/alternatives is not in the image
		}
		if err != nil {
			t.Fatal(err)
		}
		heap := func(of string) int {
			t.Helper()
			for line := range strings.Lines(s.ok("node1", "%s %s -XX:+PrintFlagsFinal -version", of, java)) {
				if f := strings.Fields(line); len(f) > 3 && f[1] == "MaxHeapSize" {
					n, _ := strconv.Atoi(f[3])
					return n
				}
			}
			t.Fatalf("%s: Java tells of no heap", of)
			return 0
		}
		// /etc/java-17-openjdk and the like are where Debian's Java has its settings.
		settings := ""
		if etc, err := filepath.Glob("/etc/java-*-openjdk"); err == nil && len(etc) > 0 {
			settings = "--mount type=bind,readonly,source=" + etc[0] + ",target=" + etc[0]
		}
		s.ok("node1", "shoal svc create --name sized --network app --limit-memory 256m %s %s debian:1 sleep 1000", withUsr, settings)
		if got := heap("shoal exec sized.1"); got == 0 || got > 256<<20 {
			t.Errorf("heap with 256 MB: %d", got)
		}
		s.ok("node1", "shoal svc update --limit-memory 1g sized")
		if got := heap("shoal exec sized.1"); got <= 128<<20 || got > 1<<30 {
			t.Errorf("heap after the update to 1 GB: %d", got)
		}
		for _, privileged := range []string{"", "--privileged"} {
			if got := heap("shoal run --rm --network app --memory 256m " + privileged + " " + withUsr + " " + settings + " debian:1"); got == 0 || got > 256<<20 {
				t.Errorf("heap with 256 MB %s: %d", privileged, got)
			}
		}
		if r := s.on("node1", words("shoal run --rm --network app "+withUsr+" debian:1 sh -c 'd=/sys/fs/cgroup; [ ! -d $d/memory ] || d=$d/memory; mkdir $d/x'")...); r.code == 0 || !strings.Contains(r.err, "Read-only file system") {
			t.Errorf("a container changes its control groups: %+v", r)
		}
	})

	t.Run("neighbours", func(t *testing.T) {
		s := site{t, s.Lab}
		// Debian's default has it answer those of its own subnets alone.
		s.ok("node1", "shoal run -d --name names --network app %s debian:1 dnsmasq -k --local-service --no-resolv --no-hosts --user=root --address=/found.test/192.0.2.7", withUsr)
		s.eventually(20*time.Second, func() error {
			r := s.on("node1", words("shoal run --rm --network app "+withUsr+" debian:1 dig +short +tries=1 +time=2 @names found.test")...)
			if r.out != "192.0.2.7\n" {
				return fmt.Errorf("dnsmasq does not answer a task beside it: %+v", r)
			}
			return nil
		})
	})

	t.Run("commands", func(t *testing.T) {
		s := site{t, s.Lab}
		// Debian's nginx has its logs elsewhere; images of it send them to its output.
		conf := filepath.Join(t.TempDir(), "nginx.conf")
		if err := os.WriteFile(conf, []byte("pid /tmp/nginx-inside.pid;\nerror_log /dev/stderr;\nevents {}\nhttp { access_log /dev/stdout; client_body_temp_path /tmp; proxy_temp_path /tmp; fastcgi_temp_path /tmp; uwsgi_temp_path /tmp; scgi_temp_path /tmp; }\n"), 0o644); err != nil {
			t.Fatal(err)
		}
		for d := filepath.Dir(conf); d != os.TempDir() && d != "/"; d = filepath.Dir(d) {
			if err := os.Chmod(d, 0o755); err != nil {
				t.Fatal(err)
			}
		}
		s.ok("node1", "shoal run -d --name box --network app -u web --mount type=bind,readonly,source=%s,target=/nginx.conf %s debian:1 sleep 1000", conf, withUsr)
		for _, c := range []string{"shoal run --rm --user nobody -- nginx -t -e /dev/stderr -c " + conf, "shoal exec box nginx -t -e /dev/stderr -c /nginx.conf", "shoal exec -t box nginx -t -e /dev/stderr -c /nginx.conf"} {
			if r := s.on("node1", words(c)...); r.code != 0 || !strings.Contains(r.out+r.err, "test is successful") {
				t.Errorf("%s: %+v", c, r)
			}
		}

		// A terminal is found by its name, in the container too.
		if got := s.ok("node1", "shoal exec -t box tty"); !strings.HasPrefix(got, "/dev/pts/") {
			t.Errorf("the terminal of a command: %q", got)
		}
		if r := s.on("node1", words("shoal run --rm --read-only --network app "+withUsr+" debian:1 sh -c 'echo x >> /etc/hosts'")...); r.code == 0 {
			t.Errorf("--read-only leaves /etc/hosts writable: %+v", r)
		}

		// Limits: Docker's and systemd's, as far as this machine lets them be; and a command's
		// are the container's.
		var own syscall.Rlimit
		if err := syscall.Getrlimit(syscall.RLIMIT_NOFILE, &own); err != nil {
			t.Fatal(err)
		}
		const files = "sh -c 'ulimit -Sn; ulimit -Hn'"
		started := s.ok("node1", "shoal run --rm --network app %s debian:1 %s", withUsr, files)
		if soft, hard, _ := strings.Cut(started, "\n"); soft != "1024" || hard != "524288" && hard != strconv.FormatUint(own.Max, 10) {
			t.Errorf("open files: %q, want 1024 and 524288, or this machine's %d", started, own.Max)
		}
		if got := s.ok("node1", "shoal exec box %s", files); got != started {
			t.Errorf("open files of a command: %q, and the container's %q", got, started)
		}
		s.ok("node1", "shoal run -d --name few --ulimit nofile=70:80 --ulimit core=0 --network app %s debian:1 sleep 1000", withUsr)
		if got := s.ok("node1", "shoal exec few sh -c 'ulimit -Sn; ulimit -Hn; ulimit -Hc'"); got != "70\n80\n0" {
			t.Errorf("limits of a command with --ulimit: %q", got)
		}
		s.ok("node1", "shoal run --rm --ulimit nofile=2000:9000000000 --network app %s debian:1 true", withUsr)

		// Docker's own profile, given as a file, is as strict as it is there.
		profile := filepath.Join(t.TempDir(), "default.json")
		if err := os.WriteFile(profile, marshal(t, seccomp.DefaultProfile()), 0o600); err != nil {
			t.Fatal(err)
		}
		for _, c := range []struct {
			flags string
			code  int
		}{{"", 1}, {"--cap-add SYS_ADMIN", 0}} {
			if r := s.on("node1", words("shoal run --rm --security-opt seccomp="+profile+" "+c.flags+" --network app "+withUsr+" debian:1 unshare --mount true")...); r.code != c.code {
				t.Errorf("unshare %s: %+v, want exit status %d", c.flags, r, c.code)
			}
		}
	})
	t.Run("confinement", func(t *testing.T) {
		s := site{t, s.Lab}
		// Of a command, also in the background and in a health check, it is the container's.
		const show = "grep -e Cap -e NoNewPrivs: -e Seccomp: -e Uid: -e Groups: /proc/self/status; unshare --user true && echo free"
		for name, flags := range map[string]string{
			"default": "", "strict": "--security-opt no-new-privileges --cap-drop ALL -u web --group-add extra", "admin": "--cap-add SYS_ADMIN",
		} {
			s.ok("node1", "shoal run -d --name c-%s --network app %s %s debian:1 sh -c '(%s) > /tmp/own 2>&1; exec sleep 1000'", name, flags, withUsr, show)
			s.ok("node1", "shoal exec c-%s sh -c 'until grep -q -e free -e unshare /tmp/own; do sleep 0.1; done'", name)
			want := s.ok("node1", "shoal exec c-%s cat /tmp/own", name)
			if strings.Contains(want, "free") != (name == "admin") {
				t.Errorf("%s: unshare in the container: %s", name, want)
			}
			s.ok("node1", "shoal exec -d c-%s sh -c '(%s) > /tmp/later 2>&1; touch /tmp/done'", name, show)
			s.ok("node1", "shoal exec c-%s sh -c 'until [ -e /tmp/done ]; do sleep 0.1; done'", name)
			for how, got := range map[string]string{
				"a command": s.ok("node1", "shoal exec c-%s sh -c '(%s) 2>&1; true'", name, show), "a command in the background": s.ok("node1", "shoal exec c-%s cat /tmp/later", name),
			} {
				if got != want {
					t.Errorf("%s: %s has\n%s\nand the container\n%s", name, how, got, want)
				}
			}
		}
		if r := s.on("node1", words("shoal exec -d c-default /etc/passwd")...); r.code != 126 {
			t.Errorf("a file that can't be executed: %+v", r)
		}
	})
}
