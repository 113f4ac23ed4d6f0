package integration

import (
	"strings"
	"testing"
	"time"
)

// testNeededImagesStay: containerd keeps the images of services and containers when their tags go to other images.
func testNeededImagesStay(t *testing.T, s site) {
	const name = "localhost:5000/app:latest"
	docker := s.dockerCLI("node1")
	runs := func(version string) {
		t.Helper()
		s.eventually(slow(time.Minute), func() error {
			return contains(s.on("node1", words("shoal exec app.1 /bin/busybox cat /tmp/index.html")...).out, "version "+version)
		})
	}
	has := func(node string, want int) []string {
		t.Helper()
		ids := strings.Fields(s.ok(node, "shoal image ls -q"))
		if len(ids) != want {
			t.Fatalf("%s doesn't have %d images:\n%s", node, want, s.ok(node, "shoal image ls"))
		}
		return ids
	}
	one := web(t, "amd64", "one").archive(t, name)
	s.ok("node1", "shoal image load --all-nodes -i %s", one)
	first := has("node2", 1)[0]
	docker.must("service create -q --name app --update-monitor 10ms --rollback-monitor 10ms --restart-delay 10ms "+
		"--constraint node.hostname==node1 %s", name)
	docker.must("run -d --name single %s", name)
	s.ok("node1", "shoal image load --all-nodes -i %s", web(t, "amd64", "two").archive(t, name))
	docker.must("kill %s", docker.must("ps -q -f name=app.1"))
	runs("one")
	docker.must("service update -q --force app")
	runs("two")

	// A commit and a tag take the name, and nothing needs what they make.
	docker.must("commit single %s", name)
	docker.must("load -i %s", web(t, "amd64", "spare").archive(t, "spare:1"))
	docker.must("tag spare:1 %s", name)
	has("node1", 5)
	docker.must("stop single")
	docker.must("image prune -af")
	s.ok("node2", "shoal image prune -af")
	has("node1", 2)
	has("node2", 2)
	docker.must("start single")
	docker.prints("version one", "exec single /bin/busybox cat /tmp/index.html")
	docker.must("rm -f single")

	// The manager loses its copy of the previous image, and gets it from a node that never ran it.
	s.ok("node1", "shoal image rm --force %s", first)
	s.ok("node1", "shoal svc rollback app")
	runs("one")

	// Its tag takes the place of the name that has kept an image.
	s.ok("node2", "shoal image load -i %s", one)
	has("node2", 2)

	s.ok("node1", "shoal svc scale app=0")
	s.eventually(slow(time.Minute), s.containersLeft)
	for _, n := range s.Nodes() {
		s.ok(n.Name, "shoal image rm --force %s", first)
	}
	s.ok("node1", "shoal svc scale -d app=1")
	s.says("shoal svc ps --no-trunc app", "the task needs digest sha256:"+first)

	s.ok("node1", "shoal svc rm app")
	s.eventually(slow(time.Minute), s.containersLeft)
	for _, n := range s.Nodes() {
		s.ok(n.Name, "shoal image prune")
		has(n.Name, 0)
	}
	imageVolumes(t, s)
}
