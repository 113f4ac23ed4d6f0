package integration

import (
	"fmt"
	"net"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/shoalnet/shoal/internal/kernel/nl"
)

// TestDockerPrune: Docker removes the networks that only stopped containers use. These containers
// start all the same, at once and with their options.
func TestDockerPrune(t *testing.T) {
	long(t)
	s, d := withEngine(t)
	d.must("run -d --name db --network app --network-alias crate --ip 10.93.0.50 tools")
	d.must("network connect other db")
	d.must("run -d --name by-id --network %s tools", d.must("network inspect --format {{.Id}} app"))
	d.must("create --name new --network app tools")
	starts := func(what string) {
		t.Helper()
		d.must("start db by-id new")
		s.eventually(slow(20*time.Second), func() error {
			for _, ask := range [][3]string{{"c", "crate", "10.93.0.50"}, {"c", "by-id", "10.93.0."}, {"c", "new", "10.93.0."}, {"apart", "db", "10."}} {
				if err := contains(s.on("node1", "shoal", "exec", ask[0], "getent", "hosts", ask[1]).out, ask[2]); err != nil {
					return fmt.Errorf("%s: %s: %w", what, ask[1], err)
				}
			}
			return nil
		})
		s.fair(what, s.inTask("c", "-n 5 http://crate/"), 1)
		d.must("stop -t 0 db by-id new")
	}
	d.must("stop -t 0 db by-id")
	for _, remove := range []string{"network prune -f", "network rm app other"} {
		for range 2 { // the second time, the containers haven't run on the new networks
			if err := contains(d.must("%s", remove), "app"); err != nil {
				t.Fatalf("%s: %v", remove, err)
			}
		}
		starts(remove)
	}

	// The agent learns of it later.
	s.endAgent("node2", slow(20*time.Second))
	d.must("network rm app")
	s.startAgent("node2")
	s.eventually(slow(30*time.Second), func() error {
		_, err := d.run("", "docker", "start", "db", "by-id")
		return err
	})
	starts("without an agent")

	// A container of a network of Docker's own doesn't move to Shoal's of that name.
	d.must("network create mine")
	d.must("run -d --name private --network mine tools")
	d.must("stop -t 0 private")
	d.must("network rm mine")
	s.ok("node1", "shoal net create mine")
	d.must("rm db by-id new")
	s.eventually(slow(20*time.Second), func() error {
		_, err := d.run("", "docker", "network", "inspect", "mine")
		return err
	})
	d.must("network prune -f")
	if _, err := d.run("", "docker", "start", "private"); err == nil {
		t.Error("a container of another network was put on Shoal's")
	}
	d.must("network prune -f")
	if b, err := os.ReadFile(filepath.Join(s.Nodes()[1].Dir, "data/docker-engine.json")); err != nil || strings.Contains(string(b), "former") {
		t.Errorf("networks that no container names are remembered: %s, %v", b, err)
	}
}

// TestDockerPruneBetweenRestarts: a container that waits for its restart has no endpoint either.
func TestDockerPruneBetweenRestarts(t *testing.T) {
	long(t)
	s, d := withEngine(t)
	d.must("run -d --name loop --restart always --network app tools /load -n 1 http://web/")
	s.eventually(slow(time.Minute), func() error {
		_, err := d.run("", "docker", "network", "rm", "app")
		return err
	})
	id := d.must("network inspect --format {{.Id}} app")
	s.eventually(slow(2*time.Minute), func() error {
		return contains(d.must("inspect --format {{.NetworkSettings.Networks.app.NetworkID}} loop"), id)
	})
}

// TestDockerPorts: a range gives each container a free port, and a port for 0.0.0.0 and :: is one port.
func TestDockerPorts(t *testing.T) {
	long(t)
	s, d := withEngine(t)
	publishes := func(flags string, port int) {
		t.Helper()
		id := d.must("run -d --network app %s tools", flags)[:12]
		s.eventually(slow(20*time.Second), func() error {
			return contains(s.ok("node1", "shoal ps --all --format '{{.Note}} {{.Ports}}'"), fmt.Sprintf("%s *:%d->80/tcp", id, port))
		})
		s.fair(flags, s.outsideLoad("-n", "3", fmt.Sprintf("http://%s:%d/", s.addrOf("node2"), port)), 1)
	}
	publishes("-p 0.0.0.0:18100:80 -p [::]:18100:80", 18100)

	// A service has the next port of the range, and a program of the host the one after that.
	s.whoami("shop", 1, "--network app -p 18101:80")
	var ln net.Listener
	err := nl.Do(s.Nodes()[1].Netns, func() (err error) {
		ln, err = net.Listen("tcp", ":18102")
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	defer ln.Close()
	publishes("-p 18100-18104:80", 18103)
	publishes("-p 0.0.0.0:18100-18104:80 -p [::]:18100-18104:80", 18104)
	if _, err := d.run("", words("docker run -d --network app -p 18100-18104:80 tools")...); err == nil || !strings.Contains(err.Error(), "all ports from 18100 to 18104/tcp") {
		t.Errorf("a full range: %v", err)
	}

	// No socket holds a port of SCTP, so only the managers know which are taken.
	for range 2 {
		d.must("run -d --network app -p 18110-18111:80/sctp tools")
	}
	if err := contains(s.ok("node1", "shoal ps --all --format {{.Ports}}"), ":18111->80/sctp"); err != nil {
		t.Error(err)
	}
}
