package integration

import (
	"os/exec"
	"strings"
	"testing"

	"github.com/shoalnet/shoal/internal/lab"
)

// What this machine's kernel may lack and the guest's has, for containers: version 2 of control groups,
// and AppArmor.
func TestContainersInGuest(t *testing.T) {
	if !inVM {
		t.Skip("needs the guest's kernel: runs in the guest")
	}
	if out, err := exec.Command("mount", "-t", "securityfs", "securityfs", "/sys/kernel/security").CombinedOutput(); err != nil {
		t.Fatalf("mount securityfs: %v %s", err, out)
	}
	busybox := needContainers(t, "apparmor_parser")
	s := own(t, "guest", lab.Options{Nodes: 1, Containers: true})
	box := build(t, "amd64", map[string]string{"bin/busybox": busybox, "bin/sh": busybox, "bin/cat": busybox, "bin/mkdir": busybox}, nil)
	s.ok("node1", "shoal image load -i %s", box.archive(t, "box:1"))
	s.ok("node1", "shoal svc create --name a --limit-memory 64m --limit-cpu 0.5 --limit-pids 30 box:1 sh -c 'while :; do busybox sleep 1; done'")

	// A program sizes itself by what it finds here, also after a change and in exec.
	const limits = "cat /sys/fs/cgroup/memory.max /sys/fs/cgroup/cpu.max /sys/fs/cgroup/pids.max"
	if got := s.ok("node1", "shoal exec a.1 "+limits); got != "67108864\n50000 100000\n30" {
		t.Errorf("limits in the container: %q", got)
	}
	s.ok("node1", "shoal svc update --limit-memory 128m a")
	if got := s.ok("node1", "shoal exec a.1 "+limits); got != "134217728\n50000 100000\n30" {
		t.Errorf("limits after the update: %q", got)
	}
	for _, flags := range []string{"", "--privileged "} {
		if got := s.ok("node1", "shoal run --rm --memory 32m "+flags+"box:1 cat /sys/fs/cgroup/memory.max"); got != "33554432" {
			t.Errorf("limit of run %s: %q", flags, got)
		}
	}
	if r := s.on("node1", "shoal", "exec", "a.1", "mkdir", "/sys/fs/cgroup/x"); r.code == 0 || !strings.Contains(r.err, "Read-only file system") {
		t.Errorf("a container changes its control groups: %+v", r)
	}

	// Both the container's program and one that joins it are confined.
	for _, pid := range []string{"1", "self"} {
		if got := s.ok("node1", "shoal exec a.1 cat /proc/%s/attr/apparmor/current", pid); got != "shoal-default (enforce)" {
			t.Errorf("AppArmor profile of process %s: %q", pid, got)
		}
	}
	if got := s.ok("node1", "shoal run --rm --security-opt apparmor=unconfined box:1 cat /proc/self/attr/apparmor/current"); got != "unconfined" {
		t.Errorf("AppArmor profile where none is wanted: %q", got)
	}
	s.fails("node1", "not loaded on this node", "shoal run --rm --security-opt apparmor=nosuch box:1 true")
}
