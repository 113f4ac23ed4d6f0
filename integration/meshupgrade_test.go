package integration

import (
	"fmt"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/shoalnet/shoal/internal/lab"
	"github.com/shoalnet/shoal/internal/state"
	"github.com/shoalnet/shoal/internal/testkit/versionstest"
)

// TestUpgradeIntoTheMesh encrypts a network and enables the mesh while a worker still runs the last release.
func TestUpgradeIntoTheMesh(t *testing.T) {
	long(t)
	now, old := filepath.Join(bin, "shoal"), versionstest.Shoal(t, repo)
	s := site{t, &lab.Lab{Binary: filepath.Join(t.TempDir(), "shoal")}}
	s.install(old)
	s = own(t, "meshup", lab.Options{Nodes: 3, Managers: 1, Binary: s.Binary})
	s.ok("node1", "shoal net create app")
	s.whoami("web", 1, "--network app --constraint node.name==node3")
	s.ok("node1", "shoal run -d --name c --node node2 --network app -- sleep 1d")
	replica, line := s.running("web")[0].ID, s.echoFrom("node2", "c", "web")

	s.install(now)
	s.restart("node1", "node2")
	s.eventually(slow(30*time.Second), func() error {
		if l := s.levels("node1"); l.ClusterLevel != state.Level {
			return fmt.Errorf("%+v", l)
		}
		return nil
	})
	line.echo(8000)

	s.ok("node1", "shoal net update --opt encrypted app")
	line.echo(8000)
	s.ok("node1", "shoal cluster update --mesh")
	line.echo(8000)
	s.restart("node3")
	line.echo(8000)
	for _, command := range []string{"svc ps web", "net inspect app", "info", "exec c true", "doctor"} {
		s.eventually(slow(30*time.Second), func() error {
			if r := s.on("node1", strings.Fields(old+" "+command)...); r.code != 0 {
				return fmt.Errorf("the released %s:\n%s%s", command, r.out, r.err)
			}
			return nil
		})
	}

	if n, is := len(s.meshNodes("node1")), s.ok("node1", "shoal svc ps -q web"); n != 3 || is != replica {
		t.Errorf("%d nodes are listed; the replica was %s, and is %s", n, replica, is)
	}
}
