package integration

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/shoalnet/shoal/internal/lab"
)

// TestMixedPlatforms has a node whose binary says that it is for arm64.
func TestMixedPlatforms(t *testing.T) {
	long(t)
	r := withRegistry(t, "platforms", lab.Options{Nodes: 2, Managers: 1})
	r.index("only", "1", map[string]anImage{"amd64": web(t, "amd64", "index")})
	r.push(web(t, "amd64", "single"), "only", "2")
	r.index("both", "1", map[string]anImage{"amd64": web(t, "amd64", "both"), "arm64": web(t, "arm64", "both")})
	r.ok("node1", "shoal node update --availability drain node2")
	r.ok("node1", "shoal svc create -q --name early --mode global %s/only:1", plain)
	r.restartWith("node2", "linux/amd64", "linux/arm64")
	r.eventually(slow(30*time.Second), func() error { return contains(r.ok("node1", "shoal node inspect node2"), "linux/arm64") })
	r.ok("node1", "shoal node update --availability active node2")

	// on checks the nodes of all tasks that a service has ever had.
	on := func(service string, want ...string) {
		t.Helper()
		got := strings.Fields(r.ok("node1", "shoal svc ps -a --format {{.Node}} %s", service))
		if !slices.Equal(slices.Compact(slices.Sorted(slices.Values(got))), want) {
			t.Errorf("%s has had tasks on %v, want %v", service, got, want)
		}
	}
	for i, flags := range []string{"--replicas 2 %s/only:1", "--mode global %s/only:2", "--mode global-job --entrypoint sh %s/only:2 -c :"} {
		r.ok("node1", "shoal svc create -q --name s%d "+flags, i, plain)
		on(fmt.Sprint("s", i), "node1")
	}
	r.ok("node1", "shoal svc create -q --name both --mode global %s/both:1", plain)
	on("both", "node1", "node2")
	r.ok("node1", "shoal svc update -q --image %s/only:2 both", plain)
	if nodes := r.nodesOf("both"); !slices.Equal(nodes, []string{"node1"}) {
		t.Errorf("after an update to an image for amd64, the replicas are on %v", nodes)
	}
	r.ok("node1", "shoal svc create -d --name pinned --constraint node.hostname==node2 %s/only:1", plain)
	r.eventually(slow(30*time.Second), func() error {
		return contains(r.ok("node1", "shoal svc ps --no-trunc pinned"), "a platform of its image (linux/amd64)")
	})
	on("early", "node1")
}
