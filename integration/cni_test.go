package integration

import (
	"bytes"
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	types100 "github.com/containernetworking/cni/pkg/types/100"

	"github.com/shoalnet/shoal/internal/kernel/nl"
	"github.com/shoalnet/shoal/internal/lab"
	"github.com/shoalnet/shoal/internal/testkit/seedtest"
	"github.com/shoalnet/shoal/internal/testkit/versionstest"
)

// attempt runs the plugin for a container once, and returns what it prints. kill, if it isn't 0, is when
// it is killed.
func (c container) attempt(command string, conf map[string]any, kill time.Duration) (string, error) {
	in, err := json.Marshal(conf)
	if err != nil {
		return "", err
	}
	cmd := exec.Command(filepath.Join(bin, "shoal"))
	cmd.Args = []string{"/opt/cni/bin/shoal-cni"}
	cmd.Env = []string{"CNI_COMMAND=" + command, "CNI_PATH=/opt/cni/bin", fmt.Sprintf("CNI_CONTAINERID=%x", sha256.Sum256([]byte(c.netns))), "CNI_NETNS=" + nl.Path(c.netns), "CNI_IFNAME=eth0"}
	var out bytes.Buffer
	cmd.Stdin, cmd.Stdout = bytes.NewReader(in), &out
	if err := cmd.Start(); err != nil {
		return "", err
	}
	if kill > 0 {
		defer time.AfterFunc(kill, func() { _ = cmd.Process.Kill() }).Stop()
	}
	if err = cmd.Wait(); err != nil {
		err = fmt.Errorf("%s of %s: %w: %s", command, c.netns, err, out.String())
	}
	return out.String(), err
}

// nothingAttached waits until nothing is left of any container of others.
func (s site) nothingAttached(within time.Duration) {
	s.Helper()
	s.eventually(slow(within), func() error {
		if got := s.ok("node1", "shoal ps --all --format '{{.Name}} {{.Note}}'"); strings.Contains(got, "container of") {
			return fmt.Errorf("left: %d containers: %.500s", strings.Count(got, "container of"), got)
		}
		if strings.Contains(s.namespaces(), "attached") {
			return fmt.Errorf("namespaces are left: %.500s", s.namespaces())
		}
		return nil
	})
}

// TestManyContainers: 1,000 containers are attached and detached by many plugins at once, on two nodes.
// No two of them have one address at one time, and nothing is left.
func TestManyContainers(t *testing.T) {
	long(t)
	s := own(t, "cnimany", lab.Options{Nodes: 2, Managers: 1})
	s.ok("node1", "shoal net create --subnet 10.93.0.0/20 app")
	const all, atOnce, attached = 1000, 24, 200
	confs := []map[string]any{s.conf("node1", "app", "{}"), s.conf("node2", "app", "{}")}
	begun := time.Now()

	var mu sync.Mutex
	owners := map[string]string{} // of addresses
	type one struct {
		container
		conf map[string]any
		addr string
	}
	numbers, there := make(chan int), make(chan one, attached)
	var adding, removing sync.WaitGroup
	for range atOnce {
		adding.Go(func() {
			for i := range numbers {
				c := one{container: container{s, fmt.Sprintf("%s-ctr-%d", s.Name, i)}, conf: confs[i%2]}
				if err := nl.Create(c.netns); err != nil {
					t.Error(err)
					continue
				}
				out, err := c.attempt("ADD", c.conf, 0)
				var res types100.Result
				if err == nil {
					err = json.Unmarshal([]byte(out), &res)
				}
				if err != nil || len(res.IPs) != 1 {
					t.Errorf("%v: %s", err, out)
					c.die()
					continue
				}
				c.addr = res.IPs[0].Address.IP.String()
				mu.Lock()
				if other := owners[c.addr]; other != "" {
					t.Errorf("%s and %s both have %s", c.netns, other, c.addr)
				}
				owners[c.addr] = c.netns
				mu.Unlock()
				there <- c
			}
		})
	}
	for range atOnce {
		removing.Go(func() {
			for c := range there {
				mu.Lock()
				delete(owners, c.addr)
				mu.Unlock()
				if _, err := c.attempt("DEL", c.conf, 0); err != nil {
					t.Error(err)
				}
				c.die()
			}
		})
	}
	for i := range all {
		numbers <- i
	}
	close(numbers)
	adding.Wait()
	close(there)
	removing.Wait()
	t.Logf("%d containers in %s", all, time.Since(begun).Round(time.Second))
	s.nothingAttached(30 * time.Second)
	s.ok("node1", "shoal net rm app")
}

// TestInterruptedAdd: a plugin that is killed at any moment leaves nothing that DEL or GC doesn't take away.
// Its next ADD works.
func TestInterruptedAdd(t *testing.T) {
	long(t)
	s := shared(t)
	s.ok("node1", "shoal net create app")
	conf := s.conf("node2", "app", "{}")
	killed, random := 0, rand.New(rand.NewPCG(seedtest.Get(t, 1), 0))
	for i := range 40 {
		c := s.container(fmt.Sprint("cut", i))
		if _, err := c.attempt("ADD", conf, time.Duration(10+random.IntN(300))*time.Millisecond); err != nil {
			killed++
		}
		switch i % 3 {
		case 0:
			if _, err := c.attempt("DEL", conf, 0); err != nil {
				t.Error(err)
			}
			if _, err := c.attempt("ADD", conf, 0); err != nil {
				t.Errorf("again: %v", err)
			}
		case 1:
			if _, err := c.attempt("DEL", conf, 0); err != nil {
				t.Error(err)
			}
		}
		c.die()
	}
	if killed < 10 {
		t.Errorf("only %d of 40 were killed before they were done", killed)
	}
	s.plugin("GC", with(conf, "cni.dev/valid-attachments", []any{}), "")
	s.nothingAttached(30 * time.Second)
}

// TestSlowAgent: with an agent that hangs the plugin fails in time, and says what to do. Nothing is left of
// what it has begun.
func TestSlowAgent(t *testing.T) {
	long(t)
	s := shared(t)
	s.ok("node1", "shoal net create app")
	conf, c := s.conf("node2", "app", "{}"), s.container("slow")
	for _, n := range s.NodeList {
		if n.Name == "node2" {
			if err := syscall.Kill(n.PID, syscall.SIGSTOP); err != nil {
				t.Fatal(err)
			}
			defer syscall.Kill(n.PID, syscall.SIGCONT) //nolint:errcheck // it continues already
			begun := time.Now()
			out, err := c.attempt("ADD", conf, 0)
			if err == nil || !strings.Contains(out, "shoal doctor") || time.Since(begun) > time.Minute {
				t.Errorf("after %s: %v: %s", time.Since(begun), err, out)
			}
			if err := syscall.Kill(n.PID, syscall.SIGCONT); err != nil {
				t.Fatal(err)
			}
		}
	}
	s.eventually(slow(30*time.Second), func() error {
		_, err := c.attempt("ADD", conf, 0)
		if err != nil {
			_, _ = c.attempt("DEL", conf, 0)
		}
		return err
	})
	c.die()
	s.nothingAttached(30 * time.Second)
}

// TestContainerOfAnyVersion: each version of CNI gets a result of its own form. What the container has
// already stays as it is.
func TestContainerOfAnyVersion(t *testing.T) {
	long(t)
	s := shared(t)
	s.ok("node1", "shoal net create --subnet 10.94.0.0/24 app")
	conf := s.conf("node2", "app", "{}")
	for _, version := range []string{"0.1.0", "0.2.0", "0.3.0", "0.3.1", "0.4.0", "1.0.0", "1.1.0"} {
		c := s.container("v" + version)
		conf := with(conf, "cniVersion", version)
		out, err := c.attempt("ADD", conf, 0)
		if err != nil {
			t.Error(err)
			continue
		}
		var res struct {
			CNIVersion string
			IP4        struct{ IP string }
			IPs        []struct{ Version, Address string }
			Interfaces []struct{ Name, Sandbox string }
		}
		if err := json.Unmarshal([]byte(out), &res); err != nil || res.CNIVersion != version {
			t.Errorf("%s: %v: %s", version, err, out)
		}
		addr := res.IP4.IP
		if len(res.IPs) == 1 {
			addr = res.IPs[0].Address
		}
		has, err := c.run("ip", "-br", "-4", "addr", "show", "dev", "eth0")
		if err != nil || !strings.Contains(has, addr) || !strings.HasSuffix(addr, "/24") {
			t.Errorf("%s: the result has %q, the container %q, %v", version, addr, has, err)
		}
		if _, err := c.attempt("DEL", conf, 0); err != nil {
			t.Error(err)
		}
	}

	// An interface of that name that isn't Shoal's.
	c := s.container("taken")
	if _, err := c.run("ip", "link", "add", "eth0", "type", "veth", "peer", "name", "other"); err != nil {
		t.Fatal(err)
	}
	before, err := c.run("ip", "-o", "link", "show", "dev", "eth0")
	if err != nil {
		t.Fatal(err)
	}
	if out, err := c.attempt("ADD", conf, 0); err == nil || !strings.Contains(out, "eth0") {
		t.Errorf("a taken interface name: %v: %s", err, out)
	}
	if after, err := c.run("ip", "-o", "link", "show", "dev", "eth0"); err != nil || after != before {
		t.Errorf("what it had is now %s, %v, want %s", after, err, before)
	}
	if _, err := c.attempt("DEL", conf, 0); err != nil {
		t.Error(err)
	}
	if after, err := c.run("ip", "-o", "link", "show", "dev", "eth0"); err != nil || after != before {
		t.Errorf("after DEL what it had is %s, %v, want %s", after, err, before)
	}
	if _, err := (container{s, "nosuch"}).attempt("DEL", conf, 0); err != nil {
		t.Errorf("DEL of a container that never was: %v", err)
	}
	s.nothingAttached(30 * time.Second)
}

// TestAttachOnFullDisk: the plugin says that the disk is full, and takes back what it has begun.
func TestAttachOnFullDisk(t *testing.T) {
	long(t)
	s := shared(t)
	s.ok("node1", "shoal net create app")
	conf, c := s.conf("node2", "app", "{}"), s.container("full")
	dir := ""
	for _, n := range s.Nodes() {
		if n.Name == "node2" {
			dir = filepath.Join(n.Dir, "run/attached")
		}
	}
	if err := syscall.Mount("tmpfs", dir, "tmpfs", 0, "size=4k"); err != nil {
		t.Fatal(err)
	}
	defer syscall.Unmount(dir, syscall.MNT_DETACH) //nolint:errcheck // it is unmounted already
	if err := os.WriteFile(filepath.Join(dir, "fill"), make([]byte, 4096), 0o600); err != nil {
		t.Fatal(err)
	}
	if out, err := c.attempt("ADD", conf, 0); err == nil || !strings.Contains(out, "no space left on device") {
		t.Errorf("%v: %s", err, out)
	}
	s.nothingAttached(30 * time.Second)
	if err := os.Remove(filepath.Join(dir, "fill")); err != nil {
		t.Fatal(err)
	}
	resize := func(size string) {
		if err := syscall.Mount("tmpfs", dir, "tmpfs", syscall.MS_REMOUNT, "size="+size); err != nil {
			t.Fatal(err)
		}
	}
	resize("64k")
	if _, err := c.attempt("ADD", conf, 0); err != nil {
		t.Error(err)
	}
	resize("4k") // its record fills the disk
	c.die()
	s.nothingAttached(30 * time.Second)
}

// TestDowngradeWithContainers: the last release takes over the containers of today's build, and the other way.
func TestDowngradeWithContainers(t *testing.T) {
	long(t)
	now, old := filepath.Join(bin, "shoal"), versionstest.Shoal(t, repo)
	s := site{t, &lab.Lab{Binary: filepath.Join(t.TempDir(), "shoal")}}
	s.install(old) // node1 keeps the cluster at its level
	s = own(t, "cnidown", lab.Options{Nodes: 2, Managers: 2, Binary: s.Binary})
	s.install(now)
	s.restartAgent("node2")
	s.ok("node1", "shoal net create app")
	s.ok("node1", "shoal run -d --name c --node node1 --network app -- sleep 1000")
	conf, c := s.conf("node2", "app", "{}"), s.container("old")
	if _, err := c.attempt("ADD", conf, 0); err != nil {
		t.Fatal(err)
	}
	reach := func(version string) {
		t.Helper()
		s.eventually(slow(30*time.Second), func() error {
			_, err := c.run("ping", "-c", "1", "-W", "2", "c")
			if err != nil {
				err = fmt.Errorf("%s version: %w", version, err)
			}
			return err
		})
	}
	reach("today's")
	s.install(old)
	s.restartAgent("node2")
	reach("the older")
	s.install(now)
	s.restartAgent("node2")
	reach("today's")
	if _, err := c.attempt("DEL", conf, 0); err != nil {
		t.Error(err)
	}
	s.nothingAttached(30 * time.Second)
}

// TestContainersAtOnce: a worker gets more ADDs at once than it may have calls at the leader, and
// then as many DELs. SHOAL_AT_ONCE sets their number.
func TestContainersAtOnce(t *testing.T) {
	long(t)
	s := own(t, "cnionce", lab.Options{Nodes: 2, Managers: 1})
	s.ok("node1", "shoal net create --subnet 10.93.0.0/20 app")
	conf := s.conf("node2", "app", "{}")
	n, err := strconv.Atoi(os.Getenv("SHOAL_AT_ONCE"))
	if err != nil {
		n = 100
	}
	var all []container
	for i := range n {
		all = append(all, s.container(strconv.Itoa(i)))
	}
	for _, command := range []string{"ADD", "DEL"} {
		begun, errs := time.Now(), make([]error, n)
		var wg sync.WaitGroup
		for i, c := range all {
			wg.Go(func() { _, errs[i] = c.attempt(command, conf, 0) })
		}
		wg.Wait()
		t.Logf("%d times %s in %s", n, command, time.Since(begun).Round(time.Second))
		if errs = slices.DeleteFunc(errs, func(err error) bool { return err == nil }); len(errs) > 0 {
			t.Errorf("%d failed, like %v", len(errs), errs[0])
		}
	}
	s.nothingAttached(time.Minute)
	s.ok("node1", "shoal net rm app")
}
