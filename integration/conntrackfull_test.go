package integration

import (
	"os"
	"strings"
	"testing"
	"time"

	"github.com/shoalnet/shoal/internal/kernel/nl/nltest"
	"github.com/shoalnet/shoal/internal/lab"
)

// TestFullConntrack: trace and doctor name a full table.
func TestFullConntrack(t *testing.T) {
	if !nltest.HasCards() {
		t.Skip("changes a limit of the whole machine: runs in make test-kernels")
	}
	s := own(t, "full", lab.Options{Unencrypted: true, Nodes: 1})
	s.ok("node1", "shoal net create app")
	s.whoami("web", 1, "--network app -p 8080:80")
	const limit = "/proc/sys/net/netfilter/nf_conntrack_max"
	set := func(value []byte) {
		if err := os.WriteFile(limit, value, 0); err != nil {
			t.Fatal(err)
		}
	}
	was, err := os.ReadFile(limit)
	if err != nil {
		t.Fatal(err)
	}
	defer set(was)
	get := func() error {
		_, err := s.client("curl", "-sf", "-m", "3", "http://"+s.addrOf("node1")+":8080/")
		return err
	}
	// The kernel doesn't give up the entries of connections that have worked.
	for range 10 {
		s.eventually(slow(20*time.Second), get)
	}
	set([]byte("5"))
	const want = "of 5 entries) is full"
	doctor, trace := s.on("node1", "shoal", "doctor"), s.on("node1", "shoal", "trace", lab.Outside.String(), "node1:8080")
	if err := get(); err == nil || doctor.code != 1 || trace.code != 1 || !strings.Contains(doctor.out, want) || !strings.Contains(trace.out, want) {
		t.Errorf("a connection: %v; want it to fail, and %q:\n%s\n%s", err, want, doctor.out, trace.out)
	}
	set(was)
	s.eventually(slow(20*time.Second), get)
	if r := s.on("node1", "shoal", "doctor"); strings.Contains(r.out, "conntrack table") {
		t.Errorf("with room again:\n%s", r.out)
	}
}
