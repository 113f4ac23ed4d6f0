package state

import (
	"strings"
	"testing"

	"github.com/shoalnet/shoal/internal/base/levels"
	"github.com/shoalnet/shoal/spec"
)

func encryptedNet(n *spec.Network) {
	n.Options, n.Encrypted = map[string]string{spec.OptEncrypted: ""}, true
}

// encryptOn has nodes report WireGuard, or that they have none.
func (c *cluster) encryptOn(on bool, ns ...*simNode) {
	c.Helper()
	for _, n := range ns {
		x := c.s.nodes[n.id].Node
		if x.Encrypts, x.EncryptsWhy = on, ""; !on {
			x.EncryptsWhy = "the kernel has no WireGuard"
		}
		c.must(Command{UpsertNode: &UpsertNode{Node: x}})
	}
}

// TestEncryptedPlacement: tasks of an encrypted network are only on nodes with WireGuard, and
// whoever waits for one is told why.
func TestEncryptedPlacement(t *testing.T) {
	c := newCluster(t)
	ns := c.joinAll(3)
	if n := c.net("app", encryptedNet); !n.Encrypted {
		t.Fatalf("%+v", n)
	}
	c.encryptOn(false, ns...)
	web := c.service(svcSpec("web", 4, "app"))
	c.settle()
	for _, x := range c.s.Tasks(TaskFilter{}) {
		if x.Node != "" || !strings.Contains(x.Status.Message, "WireGuard, which encrypted network app needs") || !strings.Contains(x.Status.Message, "the kernel has no WireGuard") {
			t.Errorf("task %s on %q: %q", x.Name, x.Node, x.Status.Message)
		}
	}
	c.encryptOn(true, ns[1], ns[2])
	c.settle()
	on := map[string]int{}
	for _, x := range c.live(web.ID) {
		on[x.Node]++
	}
	if on[ns[0].id] != 0 || on[ns[1].id] != 2 || on[ns[2].id] != 2 {
		t.Errorf("tasks by node: %v", on)
	}
	// A node that came back without WireGuard keeps none.
	c.encryptOn(false, ns[1])
	c.settle()
	for _, x := range c.live(web.ID) {
		if x.Node != ns[2].id {
			t.Errorf("task %s is on %s", x.Name, x.Node)
		}
	}
}

// TestEncryptAll: by default every overlay network is encrypted, and none can be without.
func TestEncryptAll(t *testing.T) {
	c := newCluster(t)
	c.s.cluster.Encrypt = true
	if n := c.net("app", nil); !n.Encrypted {
		t.Errorf("%+v", n)
	}
	plain := spec.Network{ID: c.id("net"), Name: "plain", Options: map[string]string{spec.OptEncrypted: "false"}}
	c.s.rules = levels.V1_2
	if err := c.s.encrypt(&plain); err != nil || !plain.Encrypted {
		t.Errorf("%v %+v", err, plain)
	}
	c.s.rules = levels.V1_2 - 1
	if err := c.s.encrypt(&plain); err == nil || !strings.Contains(err.Error(), "encrypts all") {
		t.Errorf("an older log: %v", err)
	}
	bridge := spec.Network{Driver: spec.DriverBridge}
	if err := c.s.encrypt(&bridge); err != nil || bridge.Encrypted {
		t.Errorf("%v %+v", err, bridge)
	}
}

// TestEncryptionSteps: only a step that leaves two generations at most is taken, from where the
// proposer saw it.
func TestEncryptionSteps(t *testing.T) {
	at := func(keep, use, newest uint64) spec.Encryption {
		return spec.Encryption{Keep: keep, Use: use, Newest: newest}
	}
	for _, x := range []struct {
		is, was, next spec.Encryption
		ok            bool
	}{
		{at(1, 1, 1), at(1, 1, 1), at(1, 1, 2), true},
		{at(1, 1, 2), at(1, 1, 2), at(1, 2, 2), true},
		{at(1, 2, 2), at(1, 2, 2), at(2, 2, 2), true},
		{at(1, 2, 2), at(1, 2, 2), at(1, 2, 3), false},
		{at(1, 1, 1), at(1, 1, 1), at(1, 2, 1), false},
		{at(2, 2, 2), at(2, 2, 2), at(1, 2, 2), false},
		{at(1, 1, 2), at(1, 1, 1), at(1, 2, 2), false},
		{at(0, 0, 0), at(0, 0, 0), at(0, 0, 1), false},
	} {
		s := New()
		s.cluster, s.trust = &Cluster{ID: "c"}, &Trust{Encryption: x.is}
		if r := s.setEncryption(&SetEncryption{Was: x.was, Next: x.next}); (r.Err == nil) != x.ok {
			t.Errorf("%+v to %+v: %v", x.is, x.next, r.Err)
		}
	}
}
