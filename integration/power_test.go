package integration

import (
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/shoalnet/shoal/internal/lab"
)

// bootTime is how long a node may take to serve after a boot. It waits 5 s for a manager first.
const bootTime = 30 * time.Second

// awaitServers waits until a load reaches so many servers, and nothing fails.
func (s site) awaitServers(what string, servers int, ask func() load) {
	s.Helper()
	s.eventually(slow(bootTime), func() error {
		if l := ask(); l.Failed > 0 || len(l.Hosts) != servers {
			return fmt.Errorf("%s: want %d servers: %+v", what, servers, l)
		}
		return nil
	})
}

// awaitDown waits until doctor lists a replica of each of some services as the only tasks of a node that don't run.
func (s site) awaitDown(node string, services ...string) {
	s.Helper()
	s.eventually(slow(bootTime), func() error {
		out := s.on(node, "shoal", "doctor", "-o", "json").out
		var d struct {
			Checks []struct{ Name, Message string }
		}
		if err := json.Unmarshal([]byte(out), &d); err != nil {
			return fmt.Errorf("doctor prints %q: %w", out, err)
		}
		var said []string
		for _, c := range d.Checks {
			if c.Name == "tasks" {
				said = append(said, c.Message)
			}
		}
		if !slices.EqualFunc(said, services, func(line, service string) bool { return strings.HasPrefix(line, "task "+service+".") }) {
			return fmt.Errorf("doctor on %s says %q, want that only %v don't run", node, said, services)
		}
		return nil
	})
}

// awaitAssignment waits until some nodes have a text in their saved assignments.
func (s site) awaitAssignment(text string, nodes ...string) {
	s.Helper()
	for _, node := range nodes {
		s.eventually(slow(10*time.Second), func() error {
			saved, err := os.ReadFile(filepath.Join(s.dataDir(node), "assignment.json"))
			if err == nil && !strings.Contains(string(saved), text) {
				err = fmt.Errorf("%s hasn't saved %s", node, text)
			}
			return err
		})
	}
}

// TestPowerCut takes the power of all nodes. The workers boot before their manager, and serve. Then one loses its
// power alone.
func TestPowerCut(t *testing.T) {
	t.Parallel()
	busybox := needContainers(t)
	s := own(t, "power", lab.Options{Nodes: 3, Managers: 1, Containers: true})
	image := build(t, "amd64", map[string]string{"bin/whoami": bin + "/whoami", "bin/sh": busybox, "bin/cat": busybox},
		map[string]any{"Env": []string{"PATH=/bin"}}).archive(t, "box:1")
	s.ok("node1", "shoal image load -i %s", image)
	s.ok("node2", "shoal image load -i %s", image)
	s.ok("node1", "shoal net create app")
	s.ok("node1", "shoal net create --opt encrypted safe")
	s.ok("node1", "sh -ec 'echo start | shoal config create word -; echo s3cret | shoal secret create key -'")
	runs := t.TempDir()
	for _, service := range []string{
		"web --mode global --constraint node.role==worker -p 8080:80 -- " + bin + "/whoami",
		"db --constraint node.name==node2 --network safe --stable-addresses --config source=word,target=/word " +
			"--mount source=data,target=/data box:1 sh -c 'cat /word >>/data/starts; exec /bin/whoami'",
		"vault --constraint node.name==node3 --secret key -- sleep 1d",
		"writer --constraint node.name==node3 --single-writer -- sleep 1d",
		"once --constraint node.name==node3 --restart-condition none -- sleep 1d",
		"job --constraint node.name==node3 --mode replicated-job -- sh -c 'echo run >>" + runs + "/job'",
	} {
		s.ok("node1", "shoal svc create -q --network app --name %s", service)
	}
	s.ok("node1", "shoal run -d --name client --node node3 --network app --network safe --restart always -- sleep 1d")
	db := s.running("db")[0]
	s.awaitAssignment(s.task("client").ID, "node3")
	s.awaitAssignment(db.ID, "node2")
	serves := func() {
		t.Helper()
		for _, node := range []string{"node2", "node3"} {
			s.awaitServers("the port of "+node, 2, func() load { return s.outsideLoad("-n", "6", "http://"+s.addrOf(node)+":8080/") })
		}
		for url, servers := range map[string]int{
			"http://web/": 2, "udp://db.app:9000": 1, "http://db.safe/": 1, "http://" + db.Attachments[0].Addrs[0] + "/": 1,
		} {
			s.awaitServers(url, servers, func() load {
				r := s.on("node3", "shoal", "exec", "client", bin+"/load", "-sizes", "-n", "6", url)
				if r.code != 0 { // the client may not run yet
					return load{Errors: map[string]int{r.err: 1}}
				}
				return s.parseLoad(r.out)
			})
		}
	}
	has := func(file, want string) {
		t.Helper()
		if got, err := os.ReadFile(file); string(got) != want {
			t.Errorf("%s has %q, want %q: %v", file, got, want, err)
		}
	}

	s.must(s.PowerCut(t.Context()))
	s.startAgent("node3")
	s.startAgent("node2")
	serves()
	s.awaitDown("node3", "once", "vault", "writer")
	starts, _ := filepath.Glob(filepath.Join(s.dataDir("node2"), "volumes/data/*/starts"))
	if len(starts) != 1 {
		t.Fatalf("the volume has the files %v, want one", starts)
	}
	has(starts[0], "start\nstart\n")

	s.startAgent("node1")
	s.runsOnce("vault")
	s.runsOnce("writer")
	if now := s.runsOnce("db"); now.ID != db.ID {
		t.Errorf("the manager has replaced %s, which ran again, by %s", db.Name, now.Name)
	}

	s.must(s.PowerCut(t.Context(), "node2"))
	s.startAgent("node2")
	serves()
	has(starts[0], "start\nstart\nstart\n")
	has(runs+"/job", "run\n")
}

// TestPowerCutAtHome boots two machines behind a router while their line to the only manager and relay is down.
func TestPowerCutAtHome(t *testing.T) {
	long(t)
	t.Parallel()
	home := []string{"node2", "node3"}
	s := own(t, "meshpow", lab.Options{Nodes: 3, Managers: 1, Mesh: true, Sites: []lab.Site{{Name: "home", Nodes: home}}})
	s.ok("node1", "shoal net create app")
	s.whoami("web", 2, "--network app -p 8080:80 --constraint node.role==worker --replicas-max-per-node 1")
	for _, replica := range s.running("web") {
		s.awaitAssignment(replica.ID, replica.NodeName)
	}
	s.awaitWay("node1", "node2", "node3", "lan", "")
	serves := func(client, node string) {
		t.Helper()
		s.awaitServers("the port of "+node, 2, func() load {
			out, err := stdoutOf("ip", "netns", "exec", client, bin+"/load", "-sizes", "-n", "6", "http://"+s.addrOf(node)+":8080/")
			s.must(err)
			return s.parseLoad(out)
		})
	}
	line := func(loss float64) { s.must(s.ChangeSite(t.Context(), "home", func(x *lab.Site) { x.Loss = loss })) }

	line(100)
	s.must(s.PowerCut(t.Context(), home...))
	for _, node := range home {
		s.startAgent(node)
	}
	for _, node := range home {
		serves(s.Sites[0].Netns, node)
	}
	line(0)
	s.awaitHealthy()
	serves(s.outsideNetns(), "node1")
}
