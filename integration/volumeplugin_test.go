package integration

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"
)

// testVolumePlugin: services and containers keep their files with rclone's plugin, on the nodes that have it.
func testVolumePlugin(t *testing.T, s site) {
	needContainers(t, "rclone", "fusermount")
	dir, err := os.MkdirTemp("/tmp", "shoal-plug") //nolint:usetesting // a socket's path must be short
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		unmountBelow(dir)
		_ = os.RemoveAll(dir)
	})
	remote := t.TempDir()
	s.Args = append(s.Args, "--plugin-dir", dir)
	s.restartAgent("node2")
	s.loadBox("node1", "node2")
	manager, worker := s.dockerCLI("node1"), s.dockerCLI("node2")
	plugin := func() (stop func()) {
		_, stop = s.daemon("node2", "rclone", "serve", "docker", "--no-spec", "--socket-addr", dir+"/rclone.sock",
			"--base-dir", dir+"/base", "--cache-dir", dir+"/cache", "--config", dir+"/config")
		return stop
	}
	stored := func(want string) {
		t.Helper()
		s.eventually(slow(time.Minute), func() error {
			b, _ := os.ReadFile(filepath.Join(remote, "starts"))
			return contains(string(b), want)
		})
	}

	// The service waits for a node with the plugin.
	s.ok("node1", "shoal stack deploy -d -c %s shop", s.tempFile("shop.yml", `
services:
  db:
    image: box:1
    command: [sh, -c, 'echo "$$(busybox cat /data/starts)x" >/tmp/n; busybox cat /tmp/n >/data/starts; exec /bin/whoami']
    volumes: ["data:/data"]
volumes:
  data: {driver: rclone, driver_opts: {type: local, path: `+remote+`}}
`))
	s.eventually(slow(20*time.Second), func() error {
		return contains(s.ok("node1", "shoal svc ps --no-trunc shop_db"), "volume plugin rclone")
	})
	stop := plugin()
	stored("x")
	worker.prints("rclone shop_data", "volume ls --format '{{.Driver}} {{.Name}}'")
	worker.refuses("in use", "volume rm shop_data")
	manager.refuses("volume plugin rclone is not on this node", "volume create -d rclone more")

	// The next agent ends the mount, and a plugin that has restarted mounts the volume anew.
	s.restartAgent("node2")
	manager.must("service update -q --force shop_db")
	stored("xx")
	stop()
	plugin()
	worker.comesTo("[local rclone]", "info -f {{.Plugins.Volume}}")
	manager.must("service update -q --force shop_db")
	stored("xxx")
	if got := s.ok("node2", "ls -A %s", remote); got != "seed\nstarts" { // the first is the image's
		t.Errorf("the remote has the files %q", got)
	}

	s.ok("node1", "shoal stack rm shop")
	worker.refuses("rclone", "volume create -d rclone -o type=nosuch wrong")
	worker.must("volume prune -af")
	worker.comesTo("shop_data", "volume rm shop_data")
	worker.prints("", "volume ls -q")
	if b, _ := os.ReadFile("/proc/self/mounts"); strings.Contains(string(b), "shop_data") {
		t.Errorf("the volume is still mounted:\n%s", b)
	}
}
