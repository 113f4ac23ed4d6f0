package integration

import (
	"archive/tar"
	"bytes"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"
)

// podman is an installation of podman for one test, with Shoal's plugin.
type podman struct {
	site
	node, dir string
}

func (s site) podman(node string, networks ...string) podman {
	s.Helper()
	if _, err := exec.LookPath("podman"); err != nil {
		s.Skip("podman is not installed: apt-get install podman")
	}
	p := podman{s, node, s.TempDir()}
	for _, d := range []string{"plugins", "net.d"} {
		if err := os.MkdirAll(filepath.Join(p.dir, d), 0o755); err != nil {
			s.Fatal(err)
		}
	}
	if err := os.Symlink(filepath.Join(bin, "shoal"), filepath.Join(p.dir, "plugins", "shoal-cni")); err != nil {
		s.Fatal(err)
	}
	for _, n := range networks {
		if err := os.WriteFile(filepath.Join(p.dir, "net.d", n+".conflist"), []byte(s.ok(node, "shoal net conflist %s", n)), 0o644); err != nil {
			s.Fatal(err)
		}
	}
	conf := fmt.Sprintf(`[containers]
default_ulimits = ["nofile=1024:1024", "nproc=1024:1024"]
[engine]
cgroup_manager = "cgroupfs"
events_logger = "file"
lock_type = "file"
[network]
network_backend = "cni"
cni_plugin_dirs = [%q]
network_config_dir = %q
`, filepath.Join(p.dir, "plugins"), filepath.Join(p.dir, "net.d"))
	if err := os.WriteFile(filepath.Join(p.dir, "containers.conf"), []byte(conf), 0o644); err != nil {
		s.Fatal(err)
	}
	s.Cleanup(func() { _, _ = p.run("", "rm", "--all", "--force", "--time", "0") })
	// An image without a registry: the test's own server and client.
	var image bytes.Buffer
	w := tar.NewWriter(&image)
	for _, name := range []string{"whoami", "load"} {
		b, err := os.ReadFile(filepath.Join(bin, name))
		if err == nil {
			err = w.WriteHeader(&tar.Header{Name: name, Mode: 0o755, Size: int64(len(b))})
		}
		if err == nil {
			_, err = w.Write(b)
		}
		if err != nil {
			s.Fatal(err)
		}
	}
	if err := w.Close(); err != nil {
		s.Fatal(err)
	}
	if _, err := p.run(image.String(), "import", "--change", `CMD ["/whoami"]`, "-", "tools"); err != nil {
		s.Fatal(err)
	}
	return p
}

func (p podman) run(stdin string, args ...string) (string, error) {
	p.Helper()
	all := append([]string{"env", "CONTAINERS_CONF=" + filepath.Join(p.dir, "containers.conf"), "podman", "--root", filepath.Join(p.dir, "root"),
		"--runroot", filepath.Join(p.dir, "run"), "--tmpdir", filepath.Join(p.dir, "tmp"), "--storage-driver", "vfs"}, args...)
	r := p.in(stdin, p.node, all...)
	if r.code != 0 {
		return r.out, fmt.Errorf("podman %s: exit status %d: %s", strings.Join(args, " "), r.code, r.err)
	}
	return strings.TrimSpace(r.out), nil
}

func (p podman) must(line string, args ...any) string {
	p.Helper()
	out, err := p.run("", words(fmt.Sprintf(line, args...))...)
	if err != nil {
		p.Fatal(err)
	}
	return out
}

// TestPodman: podman's containers are on Shoal's networks, with the options that its users know.
func TestPodman(t *testing.T) {
	s := shared(t)
	s.ok("node1", "shoal net create --subnet 10.92.0.0/24 app")
	s.ok("node1", "shoal net create other")
	s.whoami("web", 2, "--network app")
	s.ok("node1", "shoal run -d --name c --network app -- sleep 1000")
	s.ok("node1", "shoal run -d --name d --network other -- sleep 1000")
	p := s.podman("node2", "app", "other")
	p.must("run -d --name box --label app=shop --network app --network-alias crate --ip 10.92.0.50 --mac-address 02:00:00:00:00:09 -p 0.0.0.0:18098:80 -p [::]:18098:80 tools")
	s.ok("node1", "shoal svc create --name shop --network app --attach label=app=shop")
	s.backends("shop", 1, 1)
	for _, url := range []string{"http://box/", "http://crate/", "http://10.92.0.50/"} {
		if l := s.inTask("c", "-n 5 %s", url); l.Failed > 0 {
			t.Errorf("%s: %+v", url, l)
		}
	}
	if l := s.outsideLoad("-n", "5", "http://"+s.addrOf("node2")+":18098/"); l.Failed > 0 || l.Clients[outsideAddr] != 5 {
		t.Errorf("published port: %+v", l)
	}
	// From a container of its own to a service of Shoal, by name.
	s.fair("a service's name", s.parseLoad(p.must("run --rm --network app tools /load -n 20 http://web/")), 2)

	p.must("run -d --name two --network app --network other tools")
	for _, from := range []string{"c", "d"} {
		if l := s.inTask(from, "-n 5 http://two/"); l.Failed > 0 {
			t.Errorf("two networks, from %s: %+v", from, l)
		}
	}
	p.must("network disconnect other two")
	if r := s.on("node1", "shoal", "exec", "d", "getent", "hosts", "two"); r.code == 0 {
		t.Errorf("a network that it has left still has its name: %s", r.out)
	}
	p.must("network connect other two")
	if l := s.inTask("d", "-n 5 http://two/"); l.Failed > 0 {
		t.Errorf("connected again: %+v", l)
	}

	p.must("restart --time 0 box")
	if l := s.inTask("c", "-n 5 http://box/"); l.Failed > 0 {
		t.Errorf("after a restart: %+v", l)
	}
	if _, err := p.run("", "run", "--rm", "--network", "app", "--ip", "10.92.0.50", "tools"); err == nil || !strings.Contains(err.Error(), "10.92.0.50") {
		t.Errorf("a taken address: %v", err)
	}

	// While the agent is away there is an answer in time, and nothing is left afterwards.
	s.endAgent("node2", 10*time.Second)
	begun := time.Now()
	if _, err := p.run("", "run", "--rm", "--network", "app", "tools", "/load", "-n", "1", "http://web/"); err == nil || !strings.Contains(err.Error(), "systemctl start shoal") {
		t.Errorf("without an agent: %v", err)
	}
	if took := time.Since(begun); took > time.Minute {
		t.Errorf("without an agent it took %s", took)
	}
	_, _ = p.run("", "rm", "--force", "--time", "0", "two")
	if err := s.Start(t.Context(), "node2"); err != nil {
		t.Fatal(err)
	}
	p.must("rm --force --time 0 box")
	s.eventually(30*time.Second, func() error {
		if got := s.ok("node1", "shoal ps --all --filter node=node2 --format {{.Kind}}"); strings.Contains(got, "cni") {
			return fmt.Errorf("left: %s", got)
		}
		if strings.Contains(s.namespaces(), "attached") {
			return errors.New("namespaces are left: " + s.namespaces())
		}
		return nil
	})
}

// TestCNITool: CNI's own tool is content with the plugin.
func TestCNITool(t *testing.T) {
	long(t)
	s := shared(t)
	s.ok("node1", "shoal net create app")
	s.ok("node1", "shoal run -d --name c --network app -- sleep 1000")
	dir := t.TempDir()
	build := exec.Command("go", "build", "-o", filepath.Join(dir, "cnitool"), "github.com/containernetworking/cni/cnitool")
	build.Env = append(os.Environ(), "CGO_ENABLED=0")
	build.Dir = repo
	if out, err := build.CombinedOutput(); err != nil {
		t.Fatalf("build cnitool: %v: %s", err, out)
	}
	if err := errors.Join(os.Symlink(filepath.Join(bin, "shoal"), filepath.Join(dir, "shoal-cni")),
		os.WriteFile(filepath.Join(dir, "app.conflist"), []byte(s.ok("node2", "shoal net conflist app")), 0o644)); err != nil {
		t.Fatal(err)
	}
	box := s.container("tool")
	tool := func(args ...string) string {
		t.Helper()
		cmd := exec.Command(filepath.Join(dir, "cnitool"), args...)
		cmd.Env = append(os.Environ(), "CNI_PATH="+dir, "NETCONFPATH="+dir, "CNI_ARGS=IgnoreUnknown=1;K8S_POD_NAME=tool", `CAP_ARGS={"aliases": {"app": ["hammer"]}}`)
		out, err := cmd.CombinedOutput()
		if err != nil {
			t.Fatalf("cnitool %v: %v: %s", args, err, out)
		}
		return string(out)
	}
	tool("status", "app", "/run/netns/"+box.netns)
	if got := tool("add", "app", "/run/netns/"+box.netns); !strings.Contains(got, `"127.0.0.11"`) {
		t.Errorf("add: %s", got)
	}
	s.ok("node1", "shoal exec c ping -c 1 -W 5 hammer")
	tool("check", "app", "/run/netns/"+box.netns)
	tool("del", "app", "/run/netns/"+box.netns)
	if got := s.ok("node1", "shoal ps --all --filter name=^tool$ -q"); got != "" {
		t.Errorf("after del there is %s", got)
	}
}
