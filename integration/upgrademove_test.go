package integration

import (
	"path/filepath"
	"testing"

	"github.com/shoalnet/shoal/internal/lab"
	"github.com/shoalnet/shoal/internal/testkit/versionstest"
)

// TestUpgradeMovesVolumes moves a volume from a node of the last release to an upgraded one, and back, as drains do in
// the middle of an upgrade.
func TestUpgradeMovesVolumes(t *testing.T) {
	versionstest.Need(t)
	t.Parallel()
	s := site{t, &lab.Lab{Binary: filepath.Join(t.TempDir(), "shoal")}}
	s.install(versionstest.Shoal(t, repo))
	s = own(t, "upmove", lab.Options{Nodes: 2, Binary: s.Binary})
	s.install(filepath.Join(bin, "shoal"))
	s.restartAgent("node2")
	in := func(node, script string) string {
		return s.ok(node, "sh -ec 'cd %s/volumes/data/_data; %s'", s.dataDir(node), script)
	}
	const describe = `find . -printf "%p %y %m %n %U %T@ %l\n" | sort; cat dir/* | sha256sum`
	s.ok("node1", "shoal volume create data")
	in("node1", "mkdir dir; head -c 20M /dev/urandom > dir/table; ln dir/table hard; ln -s dir soft; chown 7 dir; truncate -s 9M dir/sparse")
	want := in("node1", describe)
	for _, to := range []string{"node2", "node1"} {
		s.says("shoal node ls --format {{.Status}}", "ready ready")
		s.ok("node1", "shoal volume move data %s", to)
		if got := in(to, describe); got != want {
			t.Fatalf("%s has\n%s\nwant\n%s", to, got, want)
		}
	}
}
