package integration

import (
	"archive/tar"
	"bytes"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	driver "github.com/shoalnet/shoal/internal/feature/docker/engine"
	"github.com/shoalnet/shoal/internal/kernel/nl"
	"github.com/shoalnet/shoal/internal/lab"
)

// dockerEngine is a Docker Engine on a node, with an image of the test's own server and client.
type dockerEngine struct {
	site
	node, dir, dockerd string
	cmd                *exec.Cmd
	done               chan struct{}
}

func (s site) dockerEngine(node, dir, dockerd string) *dockerEngine {
	s.Helper()
	d := &dockerEngine{site: s, node: node, dir: dir, dockerd: dockerd}
	s.Cleanup(func() {
		if s.Failed() {
			b, _ := os.ReadFile(filepath.Join(dir, "dockerd.log"))
			s.Logf("dockerd: %s", b[max(0, len(b)-4000):])
		}
		if d.cmd != nil {
			_, _ = d.run("", "sh", "-c", "docker ps -aq | xargs -r docker rm -f")
			d.end(syscall.SIGTERM)
		}
		_ = os.Remove(d.pluginSocket())
	})
	d.start()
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
	if _, err := d.run(image.String(), "docker", "import", "--change", `CMD ["/whoami"]`, "-", "tools"); err != nil {
		s.Fatal(err)
	}
	return d
}

// start starts the Engine in the node's network namespace, and waits until it answers.
func (d *dockerEngine) start() {
	d.Helper()
	log, err := os.OpenFile(filepath.Join(d.dir, "dockerd.log"), os.O_WRONLY|os.O_CREATE|os.O_APPEND, 0o644)
	if err != nil {
		d.Fatal(err)
	}
	defer log.Close()
	// Where no init collects it, the Engine's dead containerd looks alive.
	_ = os.Remove(filepath.Join(d.dir, "exec/containerd/containerd.pid"))
	d.cmd = exec.Command(d.dockerd, "--data-root", d.dir+"/data", "--exec-root", d.dir+"/exec", "--pidfile", d.dir+"/pid", "-H", "unix://"+d.dir+"/docker.sock", "--cgroup-parent", "/"+filepath.Base(d.dir))
	d.cmd.Stdout, d.cmd.Stderr = log, log
	d.cmd.SysProcAttr = &syscall.SysProcAttr{Setsid: true}
	for _, v := range os.Environ() {
		if !strings.Contains(strings.ToLower(v), "_proxy=") {
			d.cmd.Env = append(d.cmd.Env, v)
		}
	}
	i := 0
	for d.Nodes()[i].Name != d.node {
		i++
	}
	if err := nl.Do(d.Nodes()[i].Netns, d.cmd.Start); err != nil {
		d.Fatal(err)
	}
	done, cmd := make(chan struct{}), d.cmd
	go func() { // ends with the process
		_ = cmd.Wait()
		close(done)
	}()
	d.done = done
	d.eventually(5*time.Minute, func() error {
		_, err := d.run("", "docker", "version")
		return err
	})
}

func (d *dockerEngine) end(sig syscall.Signal) {
	d.Helper()
	_ = d.cmd.Process.Signal(sig)
	select {
	case <-d.done:
	case <-time.After(time.Minute):
		d.Fatal("dockerd doesn't end")
	}
	d.cmd = nil
}

// powerOff ends the node with its Engine and containers, and removes what a machine has in memory.
func (d *dockerEngine) powerOff() {
	d.Helper()
	pids := strings.Fields(d.must("inspect --format {{.State.Pid}} %s", strings.Join(strings.Fields(d.must("ps -q")), " ")))
	var programs []*os.Process
	for _, text := range pids {
		if pid, _ := strconv.Atoi(text); pid > 0 {
			p, _ := os.FindProcess(pid) // never fails on Linux
			programs = append(programs, p)
		}
	}
	d.end(syscall.SIGKILL)
	if err := d.Kill(d.Context(), d.node); err != nil {
		d.Fatal(err)
	}
	for _, p := range programs {
		_ = p.Kill() // it may have ended with its node
	}
	unmountBelow(d.dir)
	if err := errors.Join(os.RemoveAll(d.dir+"/exec"), os.RemoveAll(d.dir+"/pid"), os.RemoveAll(d.pluginSocket())); err != nil {
		d.Fatal(err)
	}
}

func (d *dockerEngine) pluginSocket() string {
	return filepath.Join(driver.PluginDir, "shoal-"+d.Name+"-"+d.node+".sock")
}

// unmountBelow removes the mounts that an Engine has left in a directory.
func unmountBelow(dir string) {
	mounts, _ := os.ReadFile("/proc/self/mounts")
	for _, field := range slices.Backward(strings.Fields(string(mounts))) {
		if strings.HasPrefix(field, dir+"/") {
			_ = syscall.Unmount(field, syscall.MNT_DETACH)
		}
	}
}

func (d *dockerEngine) run(stdin string, args ...string) (string, error) {
	cmd := exec.CommandContext(d.Context(), args[0], args[1:]...)
	if d.Context().Err() != nil { // in cleanup
		cmd = exec.Command(args[0], args[1:]...)
	}
	cmd.Env = append(os.Environ(), "DOCKER_HOST=unix://"+d.dir+"/docker.sock")
	cmd.Stdin = strings.NewReader(stdin)
	var out, problem bytes.Buffer
	cmd.Stdout, cmd.Stderr = &out, &problem
	if err := cmd.Run(); err != nil {
		return out.String(), fmt.Errorf("%s: %w: %s", strings.Join(args, " "), err, problem.String())
	}
	return strings.TrimSpace(out.String()), nil
}

func (d *dockerEngine) must(line string, args ...any) string {
	d.Helper()
	out, err := d.run("", words("docker "+fmt.Sprintf(line, args...))...)
	if err != nil {
		d.Fatal(err)
	}
	return out
}

// withEngine starts a lab with a Docker Engine on the worker node2. SHOAL_DOCKERD names its program.
func withEngine(t *testing.T) (site, *dockerEngine) {
	t.Helper()
	dockerd := os.Getenv("SHOAL_DOCKERD")
	if dockerd == "" {
		dockerd = "dockerd"
	}
	if _, err := exec.LookPath(dockerd); err != nil {
		t.Skip("Docker Engine is not installed: apt-get install docker.io")
	}
	dir, err := os.MkdirTemp("/tmp", "shoal-eng") // short: a socket's path is
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		unmountBelow(dir)
		_ = os.RemoveAll(dir)
	})
	s := own(t, "eng", lab.Options{Nodes: 2, Managers: 1})
	s.Args = append(s.Args, "--docker-engine", "unix://"+dir+"/docker.sock")
	s.restartAgent("node2")
	s.ok("node1", "shoal net create --subnet 10.93.0.0/24 app")
	s.ok("node1", "shoal net create other")
	s.whoami("web", 2, "--network app")
	s.ok("node1", "shoal run -d --name c --node node1 --network app -- sleep 1000")
	s.ok("node1", "shoal run -d --name apart --node node1 --network other -- sleep 1000")
	d := s.dockerEngine("node2", dir, dockerd)
	s.eventually(20*time.Second, func() error {
		_, err := d.run("", "docker", "network", "inspect", "app", "other")
		return err
	})

	// Docker has the host forward nothing that it doesn't know. This is what doctor says to do.
	s.ok("node2", "iptables -A FORWARD -i sho+ -j ACCEPT")
	s.ok("node2", "iptables -A FORWARD -o sho+ -m conntrack --ctstate DNAT,ESTABLISHED,RELATED -j ACCEPT")
	return s, d
}

// TestDockerEngine: containers of an unmodified Docker Engine are on Shoal's networks, whatever is
// started again, and in whatever order.
func TestDockerEngine(t *testing.T) {
	long(t)
	s, d := withEngine(t)

	// From a container that does nothing else, at once, to a service by name.
	for range 10 {
		s.fair("a service's name", s.parseLoad(d.must("run --rm --network app tools /load -n 20 http://web/")), 2)
	}
	reach := func(what string, names ...string) {
		t.Helper()
		s.eventually(20*time.Second, func() error {
			for _, n := range names {
				if r := s.on("node1", "shoal", "exec", "c", "getent", "hosts", n); r.code != 0 {
					return fmt.Errorf("%s: no name %s", what, n)
				}
			}
			return nil
		})
		for _, n := range names {
			if l := s.inTask("c", "-n 5 http://%s/", n); l.Failed > 0 {
				t.Errorf("%s: %s: %+v", what, n, l)
			}
		}
	}
	d.must("run -d --name box --restart always --network app --network-alias crate --hostname chest --ip 10.93.0.50 -p 18097:80 tools")
	reach("new", "box", "crate", "chest", "10.93.0.50")
	if l := s.outsideLoad("-n", "5", "http://"+s.addrOf("node2")+":18097/"); l.Failed > 0 {
		t.Errorf("published port: %+v", l)
	}
	if r := s.on("node1", words("shoal exec apart ping -c 1 -W 1 10.93.0.50")...); r.code == 0 {
		t.Error("a task of another network reaches it")
	}
	if got := s.ok("node1", "shoal ps --all --filter name=^box$ --format '{{.Node}} {{.Note}}'"); !strings.HasPrefix(got, "node2 container of docker "+d.must("ps -q --filter name=box")) {
		t.Errorf("ps: %q", got)
	}
	d.must("network connect other box")
	s.eventually(10*time.Second, func() error {
		if r := s.on("node1", "shoal", "exec", "apart", "ping", "-c", "1", "-W", "1", "box"); r.code != 0 {
			return errors.New("connected to another network, it isn't reached there")
		}
		return nil
	})
	d.must("network disconnect other box")

	// Everything is started again.
	s.endAgent("node2", slow(20*time.Second))
	s.fair("a name while the agent is away", s.parseLoad(d.must("exec box /load -n 1 http://web/")), 1)
	s.startAgent("node2")
	reach("after a restart of the agent", "box", "crate")
	d.end(syscall.SIGTERM)
	d.start()
	reach("after a restart of the Engine", "box", "crate")
	d.end(syscall.SIGKILL)
	d.start()
	reach("after the Engine was killed", "box", "crate")
	d.must("restart -t 0 box")
	reach("after a restart of the container", "box", "10.93.0.50")

	// The machine loses its power, and its programs start in either order.
	agent := func() { s.startAgent("node2") }
	for i, order := range [][]func(){{agent, d.start}, {d.start, agent}} {
		d.powerOff()
		s.eventually(time.Minute, func() error {
			return contains(s.ok("node1", "shoal ps --all --filter name=^box$ --format {{.State}}"), "lost")
		})
		if r := s.on("node1", "shoal", "exec", "c", "getent", "hosts", "crate"); r.code == 0 {
			t.Errorf("a dead node's container has a name: %s", r.out)
		}
		for _, start := range order {
			start()
		}
		reach(fmt.Sprint("after power failure ", i+1), "box", "crate", "10.93.0.50")
	}

	d.must("rm -f box")
	s.ok("node1", "shoal rm --force apart")
	s.ok("node1", "shoal net rm other")
	s.eventually(30*time.Second, func() error {
		if got := s.ok("node1", "shoal ps --all --filter node=node2 --format {{.Note}}"); strings.Contains(got, "docker") {
			return fmt.Errorf("left: %s", got)
		}
		if strings.Contains(s.namespaces(), "attached") {
			return errors.New("namespaces are left: " + s.namespaces())
		}
		if _, err := d.run("", "docker", "network", "inspect", "other"); err == nil {
			return errors.New("Docker still has network other")
		}
		return nil
	})
}

const composeFile = `version: "2.4"
services:
  shop:
    image: tools
    networks: [app]
    healthcheck: {test: [CMD, /load, -n, "1", "http://127.0.0.1/"], interval: 1s}
  front: {image: tools, networks: [default, app], ports: ["18095:80"]}
  cache: {image: tools}
networks:
  app: {external: true}
`

// TestDockerCompose: containers of Compose are a service's backends, and keep the names and ports
// of Docker's own networks.
func TestDockerCompose(t *testing.T) {
	long(t)
	if _, err := exec.LookPath("docker-compose"); err != nil {
		t.Skip("Compose is not installed: apt-get install docker-compose")
	}
	s, d := withEngine(t)
	compose := func(line string) string {
		t.Helper()
		out, err := d.run(composeFile, words("docker-compose -p demo -f - "+line)...)
		if err != nil {
			t.Fatal(err)
		}
		return out
	}
	compose("up -d --scale shop=3")
	s.ok("node1", "shoal svc create --name shop --network app --attach label=com.docker.compose.service=shop")
	s.backends("shop", 3, 3)
	front, shops := compose("ps -q front"), strings.Fields(compose("ps -q shop"))
	for name, n := range map[string]int{"shop": 3, "web": 2, "cache": 1} {
		s.fair(name, s.parseLoad(d.must("exec %s /load -n 30 http://%s/", front, name)), n)
	}
	s.fair("a port that Docker publishes", s.outsideLoad("-n", "5", "http://"+s.addrOf("node2")+":18095/"), 1)

	d.must("pause %s", shops[0])
	s.backends("shop", 2, 3)
	d.must("unpause %s", shops[0])
	d.must("kill %s", shops[1])
	s.backends("shop", 2, 2)
	d.must("run -d --network app -l com.docker.compose.service=shop --health-cmd /nosuch --health-interval 1s tools")
	s.backends("shop", 2, 3)

	// A service keeps its name, and the container its others.
	d.must("run -d --name web --network app --network-alias spare --dns 10.93.0.53 tools")
	s.eventually(20*time.Second, func() error { return contains(s.on("node2", "shoal", "doctor").out, "service web has the name web") })
	s.fair("web", s.inTask("c", "-n 20 http://web/"), 2)
	s.eventually(20*time.Second, func() error {
		return contains(s.on("node1", words("shoal exec c getent hosts spare")...).out, "10.93.0.")
	})
	if err := contains(s.ok("node1", "shoal ps -o json --filter name=^web-"), "10.93.0.53"); err != nil {
		t.Errorf("--dns: %v", err)
	}
	compose("down -t 0")
	d.must("rm -f %s", strings.Join(strings.Fields(d.must("ps -aq")), " "))
	s.nothingAttached(30 * time.Second)
}

// TestDockerFirstPacket: a program's first request works, also on a network that is new on its node.
func TestDockerFirstPacket(t *testing.T) {
	s, d := withEngine(t)
	s.whoami("far", 1, "--network other --constraint node.name==node1")
	for range 15 {
		s.fair("the first request", s.parseLoad(d.must("run --rm --network other tools /load -n 1 -timeout 10s http://far/")), 1)
	}
}
