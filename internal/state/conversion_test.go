package state

import (
	"errors"
	"strings"
	"testing"

	"github.com/shoalnet/shoal/internal/base/levels"
	"github.com/shoalnet/shoal/spec"
)

// newTrustedCluster returns a cluster that has a CA, as all have that can encrypt.
func newTrustedCluster(t *testing.T) *cluster {
	c := newCluster(t)
	c.s.trust = &Trust{
		Roots:  []Root{{Cert: []byte("cert"), Key: []byte("key"), Digest: "digest"}},
		Tokens: map[string]JoinToken{spec.RoleManager: {Secret: "m"}, spec.RoleWorker: {Secret: "w"}},
	}
	return c
}

// atLevel has nodes report a feature level.
func (c *cluster) atLevel(level int, ns ...*simNode) {
	c.Helper()
	for _, n := range ns {
		x := c.s.nodes[n.id].Node
		x.Level = level
		c.must(Command{UpsertNode: &UpsertNode{Node: x}})
	}
}

func (c *cluster) convertFails(cmd Convert, kind error, want string) {
	c.Helper()
	if err := c.apply(Command{Convert: &cmd}).Err; !errors.Is(err, kind) || !strings.Contains(err.Error(), want) {
		c.Fatalf("%+v: %v, want %q", cmd, err, want)
	}
}

// TestConvertNetwork: a network takes its steps in order, keeps its tasks and its VNI, and is encrypted with the last.
func TestConvertNetwork(t *testing.T) {
	c := newTrustedCluster(t)
	ns := c.joinAll(2)
	c.encryptOn(true, ns...)
	c.atLevel(levels.V0_3, ns...)
	n := c.net("app", nil)
	web := c.service(svcSpec("web", 2, "app"))
	c.settle()
	c.convertFails(Convert{Network: "app"}, ErrInvalid, "upgrade shoal there")
	c.atLevel(levels.V0_4, ns...)
	first := *c.must(Command{Convert: &Convert{Network: "app"}}).Network
	if e := c.s.Encryption(); first.Encrypting != spec.EncryptAccept || !e.On() || !e.Converts || !e.PlainRelay {
		t.Fatalf("%+v, %+v", first, e)
	}

	// A node that turns out to be unable holds the next step up, and keeps its task.
	tasks := c.live(web.ID)
	c.encryptOn(false, ns[1])
	c.settle()
	c.convertFails(Convert{Network: "app", Step: first.Version}, ErrInvalid, "has no WireGuard")
	c.encryptOn(true, ns[1])

	is := first
	for _, step := range []string{spec.EncryptSend, spec.EncryptRefuse, ""} {
		is = *c.must(Command{Convert: &Convert{Network: "app", Step: is.Version}}).Network
		_, option := is.Options[spec.OptEncrypted]
		if encrypted := step != spec.EncryptSend; is.Encrypting != step || is.Encrypted != encrypted || option != encrypted || is.WireVNI() != n.VNI {
			t.Fatalf("step %q: %+v", step, is)
		}
		c.convertFails(Convert{Network: "app", Step: first.Version}, ErrConflict, "has changed") // of a former leader
		c.convertFails(Convert{Network: "app", Cancel: true}, ErrLevel, "upgrade shoal there")
		c.settle()
	}
	if now := c.live(web.ID); len(now) != 2 || now[0].ID != tasks[0].ID || now[1].ID != tasks[1].ID || c.s.Encryption().PlainRelay {
		t.Errorf("the tasks were %v, and are %v; %+v", tasks, now, c.s.Encryption())
	}

	// An older node would use another VNI.
	c.atLevel(levels.V0_3, ns[1])
	c.settle()
	for _, x := range c.live(web.ID) {
		if x.Node != ns[0].id {
			t.Errorf("task %s is on the older node", x.Name)
		}
	}
}

// TestConvertCluster: the cluster is encrypted only after all of its networks, also those that were made meanwhile.
func TestConvertCluster(t *testing.T) {
	c := newTrustedCluster(t)
	ns := c.joinAll(1)
	c.encryptOn(true, ns...)
	c.atLevel(levels.V0_4, ns...)
	c.must(Command{Convert: &Convert{}})
	c.must(Command{Convert: &Convert{Cancel: true}})
	if e := c.s.Encryption(); e.All != "" || e.Converts || len(c.s.Conversions().Networks()) > 0 {
		t.Fatalf("after a cancel: %+v", e)
	}
	c.must(Command{Convert: &Convert{}})
	if n := c.net("early", nil); n.Encrypted || n.Encrypting != spec.EncryptAccept {
		t.Errorf("a network of the first step: %+v", n)
	}
	c.must(Command{Convert: &Convert{Step: c.s.Encryption().AllVersion}})
	if n := c.net("late", nil); !n.Encrypted || n.Converted {
		t.Errorf("a network of the second step: %+v", n)
	}
	for step := range 3 {
		if cluster, _ := c.s.Cluster(); cluster.Encrypt {
			t.Fatalf("the cluster is encrypted after %d steps of its networks", step)
		}
		if step < 2 {
			c.convertFails(Convert{Step: c.s.Encryption().AllVersion}, ErrConflict, "isn't encrypted yet")
		}
		for _, n := range c.s.Conversions().Networks() {
			c.must(Command{Convert: &Convert{Network: n.ID, Step: n.Version}})
		}
	}
	for range 2 {
		c.must(Command{Convert: &Convert{Step: c.s.Encryption().AllVersion}})
	}
	if cluster, _ := c.s.Cluster(); !cluster.Encrypt || c.s.Encryption().All != spec.EncryptDone {
		t.Errorf("%+v, %+v", cluster, c.s.Encryption())
	}
}
