package integration

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/shoalnet/shoal/internal/lab"
	"github.com/shoalnet/shoal/internal/testkit/versionstest"
)

// loadDatabase gives all nodes the image localhost:5000/db:1, which has VOLUME /db/data.
func (s site) loadDatabase() {
	s.Helper()
	config := map[string]any{
		"Cmd": []string{"/bin/busybox", "sleep", "999"}, "StopSignal": "SIGKILL", "Volumes": map[string]any{"/db/data": struct{}{}},
	}
	s.ok("node1", "shoal image load --all-nodes -i %s", pack(s.T, "amd64", needContainers(s.T), "localhost:5000/db:1", config))
}

// storeRow writes a file into the VOLUME of a service's only replica.
func (s site) storeRow(service string) {
	s.Helper()
	s.ok("node1", "shoal exec %s /bin/busybox sh -c 'echo kept >/db/data/row'", service+".1")
}

// wantRow waits for another replica of a service than a former one, and wants it to have the file of storeRow.
func (s site) wantRow(service, former string) {
	s.Helper()
	s.eventually(slow(time.Minute), func() error {
		return contains(s.on("node1", words("shoal exec "+service+".1 /bin/busybox cat /db/data/row")...).out, "kept")
	})
	if now := s.runsOnce(service); now.ID == former {
		s.Fatalf("%s wasn't replaced", now.Name)
	}
}

// imageVolumes: what a replica writes to its image's VOLUME outlasts a crash, an update and a drain.
func imageVolumes(t *testing.T, s site) {
	s.loadDatabase()
	const create = "shoal svc create --update-monitor 0s --restart-delay 10ms --name "
	s.ok("node1", create+"bare localhost:5000/db:1")
	s.ok("node1", create+"above --mount source=pg,target=/db localhost:5000/db:1")
	for _, service := range []string{"bare", "above"} {
		s.storeRow(service)
		for _, line := range []string{"shoal kill TASK", "shoal svc update --force " + service, "shoal node update --availability drain NODE"} {
			was := s.runsOnce(service)
			s.ok("node1", "%s", strings.NewReplacer("TASK", was.ID, "NODE", was.NodeName).Replace(line))
			s.wantRow(service, was.ID)
			s.ok("node1", "shoal node update --availability active %s", was.NodeName)
		}
	}
	if _, err := os.Stat(filepath.Join(s.dataDir(s.runsOnce("above").NodeName), "volumes/pg/_data/data/row")); err != nil {
		t.Errorf("the volume above the VOLUME lacks the data: %v", err)
	}
	if got := s.ok("node1", "shoal run --rm --volumes-from %s localhost:5000/db:1 /bin/busybox cat /db/data/row", s.runsOnce("bare").ID); !strings.Contains(got, "kept") {
		t.Errorf("--volumes-from has %q", got)
	}
}

// TestUpgradeKeepsUnnamedVolumes: replicas of the last release run on, and their successors get their data.
func TestUpgradeKeepsUnnamedVolumes(t *testing.T) {
	versionstest.Need(t)
	t.Parallel()
	s := site{t, &lab.Lab{Binary: filepath.Join(t.TempDir(), "shoal")}}
	s.install(versionstest.Shoal(t, repo))
	s = own(t, "unnamed", lab.Options{Nodes: 2, Containers: true, Binary: s.Binary})
	s.loadDatabase()
	const create = "shoal svc create --update-monitor 0s --restart-delay 10ms --name "
	s.ok("node1", create+"bare --constraint node.name==node2 localhost:5000/db:1")
	s.ok("node1", create+"above --mount source=pg,target=/db localhost:5000/db:1")
	s.ok("node1", create+"cache --replicas 2 --mount source=cache,target=/db/data localhost:5000/db:1")
	before := map[string]string{}
	for _, service := range []string{"bare", "above"} {
		s.storeRow(service)
		before[service] = s.runsOnce(service).ID
	}
	tasks := s.ok("node1", "shoal ps -q")
	outlook := s.ok("node1", "%s upgrade check", filepath.Join(bin, "shoal"))
	for _, want := range []string{"service bare: a replica's successor will inherit", "service above: a replica's", "service cache: it gets on-missing-volume empty"} {
		if err := contains(outlook, want); err != nil {
			t.Error(err)
		}
	}

	s.install(filepath.Join(bin, "shoal"))
	s.restart("node2")
	s.restart("node1")
	s.says("shoal svc inspect --pretty cache", "empty")
	for service := range before {
		s.says("shoal volume ls --all-nodes", " "+service+" ")
	}
	if now := s.ok("node1", "shoal ps -q"); now != tasks {
		t.Errorf("the upgrade has changed the tasks from %q to %q", tasks, now)
	}
	for service, task := range before {
		s.ok("node1", "shoal kill %s", task)
		s.wantRow(service, task)
	}
}
