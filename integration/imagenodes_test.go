package integration

import (
	"strings"
	"testing"
)

// testImagesWithoutRegistry: an image that was loaded into one node runs on all.
func testImagesWithoutRegistry(t *testing.T, s site) {
	one, two := web(t, "amd64", "one").archive(t, "localhost:5000/web:1"), web(t, "amd64", "two").archive(t, "localhost:5000/web:1")
	s.ok("node1", "shoal image load -i %s", one)
	s.ok("node1", "shoal net create app")
	s.ok("node1", "shoal svc create --name web --replicas 3 --network app --update-monitor 0s localhost:5000/web:1")
	if got := s.versions("web", 3); got["version one"] != 3 {
		t.Errorf("the replicas are %v", got)
	}
	on := map[string]bool{}
	for _, x := range s.running("web") {
		on[x.NodeName] = true
	}
	if len(on) != 3 {
		t.Errorf("the service runs on %v, want all nodes", on)
	}

	// Another image under the same tag, sent to all nodes before the service has it.
	r := s.on("node1", "shoal", "image", "load", "--all-nodes", "-i", two)
	if r.code != 0 || !strings.Contains(r.err, "node2: loaded localhost:5000/web:1") || !strings.Contains(r.err, "node3: loaded localhost:5000/web:1") {
		t.Fatalf("image load --all-nodes: %+v", r)
	}
	const id = "shoal image ls -q localhost:5000/web:1"
	for _, n := range []string{"node2", "node3"} {
		if got, want := s.ok(n, id), s.ok("node1", id); got != want || want == "" {
			t.Errorf("%s has the image %q, want %q", n, got, want)
		}
	}
	s.ok("node1", "shoal svc update --image localhost:5000/web:1 web")
	if got := s.versions("web", 3); got["version two"] != 3 {
		t.Errorf("after the update the replicas are %v", got)
	}

	// What a worker calls an image counts on that node alone, but everybody can name its digest.
	own := web(t, "amd64", "own").archive(t, "localhost:5000/own:1")
	s.ok("node1", "shoal image load --node node2 -i %s", own)
	r = s.on("node1", "shoal", "svc", "create", "-d", "--name", "own", "--network", "app", "localhost:5000/own:1")
	_, pinned, ok := strings.Cut(r.err, "write ")
	if !ok || !strings.Contains(r.err, "node node2, a worker, does") {
		t.Fatalf("an image that only a worker has: %+v", r)
	}
	pinned, _, _ = strings.Cut(pinned, ": ")
	if got := s.ok("node1", "shoal run --rm --network app --entrypoint /bin/busybox %s cat /tmp/index.html", pinned); got != "version own" {
		t.Errorf("by digest it is %q", got)
	}
	s.fails("node2", "this node is a worker", "shoal image load --all-nodes -i %s", one)
}
