package integration

import (
	"fmt"
	"os/exec"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/shoalnet/shoal/internal/kernel/nl"
)

func contains(got, want string) error {
	if !strings.Contains(got, want) {
		return fmt.Errorf("%q is missing from: %s", want, got)
	}
	return nil
}

func (s site) startAgent(node string) {
	s.Helper()
	if err := s.Start(s.Context(), node); err != nil {
		s.Fatal(err)
	}
}

// backends waits until a service has so many containers, and the task c reaches all that serve.
func (s site) backends(service string, serving, all int) {
	s.Helper()
	s.eventually(slow(30*time.Second), func() error {
		if err := contains(s.ok("node1", "shoal svc ls --filter name=^%s$ --format {{.Replicas}}", service), fmt.Sprintf("%d/%d", serving, all)); err != nil {
			return err
		}
		if l := s.inTask("c", "-n 12 http://%s/", service); len(l.Hosts) != serving || serving > 0 && l.Failed > 0 {
			return fmt.Errorf("want %d servers: %+v", serving, l)
		}
		return nil
	})
}

// serve runs a web server with a host name of its own in the container, until stop is called.
func (c container) serve() (stop func()) {
	c.Helper()
	cmd := exec.CommandContext(c.Context(), "unshare", "--uts", "sh", "-c", `hostname "$0" && exec "$1"`, c.netns, bin+"/whoami")
	if err := nl.Do(c.netns, cmd.Start); err != nil {
		c.Fatal(err)
	}
	stop = sync.OnceFunc(func() {
		_ = cmd.Process.Kill()
		_ = cmd.Wait()
	})
	c.Cleanup(stop)
	return stop
}

// testAttachedBackends: containers on a manager and on a worker are a service's backends while
// they listen, with the service's ports and rules.
func testAttachedBackends(t *testing.T, s site) {
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Error(err)
		}
	}
	s.ok("node1", "shoal net create app")
	s.ok("node1", "shoal net create --attachable=false closed")
	s.fails("node2", "not manually attachable", "shoal net conflist closed")
	s.ok("node1", "shoal run -d --name c --node node1 --network app -- sleep 1000")
	s.whoami("db", 1, "--network app --allow-from shop")
	attach := func(name, node, iface string) container {
		c := s.container(name)
		conf := with(s.conf(node, "app", `{"aliases": ["shop", "also-`+name+`"]}`), "labels", map[string]string{"app": "shop", name: ""})
		c.plugin("ADD", conf, name, iface, "K8S_POD_NAME="+name)
		return c
	}
	one := attach("one", "node1", "eth0")
	stop := one.serve()
	if _, err := one.run("curl", "-sS", "-m", "5", "http://db/"); err == nil {
		t.Error("a container of no service passes the rule for shop")
	}
	s.ok("node1", "shoal svc create --name shop --network app --publish 18094:80 --attach label=app=shop")
	two := attach("two", "node2", "net1")
	s.backends("shop", 1, 2)
	must(contains(s.ok("node1", "shoal svc ps shop"), "listens on no port"))
	// GC of another configuration of the network leaves them alone.
	s.plugin("GC", with(with(s.conf("node2", "app", "{}"), "name", "second"), "network", "app"), "")
	two.serve()
	s.backends("shop", 2, 2)
	s.fair("published", s.outsideLoad("-n", "20", "http://"+s.addrOf("node1")+":18094/"), 2)
	s.fair("its own alias", s.inTask("c", "-n 4 http://also-two/"), 1)
	_, err := two.run("curl", "-sS", "-m", "5", "http://db/")
	must(err)
	must(contains(s.ok("node1", "shoal svc inspect --pretty shop"), "label=app=shop"))
	s.ok("node1", "shoal trace c shop:80")
	s.fails("node1", "has no replicas", "shoal svc scale shop=2")
	s.fails("node1", "--env-add doesn't apply", "shoal svc update --env-add A=1 shop")

	stop()
	s.backends("shop", 1, 2)
	one.serve()
	s.ok("node1", "shoal svc update --attach-add label=two shop")
	s.backends("shop", 1, 1)
	s.ok("node1", "shoal svc rollback shop")
	s.backends("shop", 2, 2)
	s.ok("node1", "shoal svc update --allow-from-add db shop")
	if l := s.inTask("c", "-n 4 http://two/"); l.OK > 0 {
		t.Errorf("the service's rule doesn't protect its container: %+v", l)
	}
	s.ok("node1", "shoal svc rollback shop")
	s.restartAgent("node2")
	s.backends("shop", 2, 2)
	must(s.Kill(t.Context(), "node2"))
	s.backends("shop", 1, 2)
	s.ok("node1", "shoal svc rm shop")
	s.fair("after its service", s.inTask("c", "-n 4 http://one/"), 1)
}
