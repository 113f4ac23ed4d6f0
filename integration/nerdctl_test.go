package integration

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/shoalnet/shoal/internal/lab"
)

// TestNerdctl: nerdctl's containers are on Shoal's networks, with the options that its users know.
// SHOAL_CLIENTS names the directory with nerdctl, which scripts/test clients builds.
func TestNerdctl(t *testing.T) {
	program := filepath.Join(os.Getenv("SHOAL_CLIENTS"), "nerdctl")
	if _, err := os.Stat(program); err != nil || !filepath.IsAbs(program) {
		t.Skip("nerdctl takes minutes to build: run make test-clients")
	}
	busybox := needContainers(t)
	s := own(t, "nerd", lab.Options{Nodes: 2, Managers: 1, Containers: true})
	s.ok("node1", "shoal net create --subnet 10.95.0.0/24 app")
	s.whoami("web", 2, "--network app")
	s.ok("node1", "shoal run -d --name c --network app -- sleep 1000")

	dir := t.TempDir()
	plugins, confs := filepath.Join(dir, "plugins"), filepath.Join(dir, "net.d")
	if err := errors.Join(os.Mkdir(plugins, 0o755), os.Mkdir(confs, 0o755), os.Symlink(filepath.Join(bin, "shoal"), filepath.Join(plugins, "shoal-cni")),
		os.WriteFile(filepath.Join(confs, "app.conflist"), []byte(s.ok("node2", "shoal net conflist app")), 0o644)); err != nil {
		t.Fatal(err)
	}
	// nerdctl makes a network of its own before anything else.
	others, err := filepath.Glob("/usr/lib/cni/*")
	for _, o := range others {
		err = errors.Join(err, os.Symlink(o, filepath.Join(plugins, filepath.Base(o))))
	}
	if err != nil || len(others) == 0 {
		t.Fatalf("plugins of nerdctl's default network: %v, %v", others, err)
	}
	nerdctl := func(line string, args ...any) (string, error) {
		t.Helper()
		ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
		defer cancel()
		cmd := exec.CommandContext(ctx, program, append([]string{"--address", filepath.Join(s.Dir, "containerd/sock"), "--namespace", "nerdctl", "--data-root", filepath.Join(dir, "data"),
			"--cni-path", plugins, "--cni-netconfpath", confs, "--cgroup-manager", "cgroupfs", "--hosts-dir", dir}, words(fmt.Sprintf(line, args...))...)...)
		cmd.Env = append(os.Environ(), "NERDCTL_TOML="+filepath.Join(dir, "none"))
		var stderr strings.Builder
		cmd.Stderr = &stderr
		out, err := cmd.Output()
		if err != nil {
			err = fmt.Errorf("nerdctl %s: %w: %s", fmt.Sprintf(line, args...), err, stderr.String())
		}
		return strings.TrimSpace(string(out)), err
	}
	must := func(line string, args ...any) string {
		t.Helper()
		out, err := nerdctl(line, args...)
		if err != nil {
			t.Fatal(err)
		}
		return out
	}
	image := build(t, "amd64", map[string]string{"whoami": bin + "/whoami", "load": bin + "/load", "bin/busybox": busybox, "bin/sh": busybox}, map[string]any{"Entrypoint": []string{"/whoami"}}).archive(t, "tools:1")
	// Debian's containerd lacks what 'nerdctl load' uses.
	if out, err := exec.Command("ctr", "--address", filepath.Join(s.Dir, "containerd/sock"), "--namespace", "nerdctl", "images", "import", image).CombinedOutput(); err != nil {
		t.Fatalf("import the image: %v: %s", err, out)
	}
	t.Cleanup(func() {
		if ids, err := nerdctl("ps -aq"); err == nil && ids != "" {
			_, _ = nerdctl("rm -f %s", strings.Join(strings.Fields(ids), " "))
		}
	})

	must("run -d --name box --label app=shop --network app --ip 10.95.0.50 -p 18097:80 --dns 127.0.0.11 tools:1")
	if got := s.ok("node1", "shoal ps --all --filter name=^box$ --format '{{.Name}} {{.Node}} {{.Address}}'"); got != "box node2 10.95.0.50" {
		t.Errorf("ps: %q", got)
	}
	s.ok("node1", "shoal svc create --name shop --network app --attach label=app=shop")
	s.backends("shop", 1, 1)
	for _, url := range []string{"http://box/", "http://10.95.0.50/"} {
		if l := s.inTask("c", "-n 5 %s", url); l.Failed > 0 {
			t.Errorf("%s: %+v", url, l)
		}
	}
	if l := s.outsideLoad("-n", "5", "http://"+s.addrOf("node2")+":18097/"); l.Failed > 0 {
		t.Errorf("published port: %+v", l)
	}
	s.fair("a service's name", s.parseLoad(must("run --rm --network app --dns 127.0.0.11 --entrypoint /load tools:1 -n 20 http://web/")), 2)
	must("restart -t 0 box")
	if l := s.inTask("c", "-n 5 http://box/"); l.Failed > 0 {
		t.Errorf("after a restart: %+v", l)
	}
	if out, err := nerdctl("run --rm --network app --ip 10.95.0.50 tools:1"); err == nil || !strings.Contains(err.Error(), "10.95.0.50") {
		t.Errorf("a taken address: %v: %s", err, out)
	}
	must("rm -f box")
	s.nothingAttached(30 * time.Second)
}
