package state

import (
	"math/rand/v2"
	"net/netip"
	"slices"
	"strconv"
	"testing"

	"github.com/shoalnet/shoal/internal/base/levels"
	"github.com/shoalnet/shoal/spec"
)

// newEncryptingCluster returns a cluster of two nodes that can encrypt. With fromInit it was created encrypted.
func newEncryptingCluster(t *testing.T, fromInit bool) (*cluster, []*simNode) {
	c := newTrustedCluster(t)
	if fromInit {
		c.s.encryptAlone(1)
	}
	ns := c.joinAll(2)
	c.encryptOn(true, ns...)
	c.atLevel(levels.V1_2, ns...)
	return c, ns
}

// moveTo gives a node another address.
func (c *cluster) moveTo(addr string, n *simNode) {
	c.Helper()
	x := c.s.nodes[n.id].Node
	x.Addr = netip.MustParseAddr(addr)
	c.must(Command{UpsertNode: &UpsertNode{Node: x}})
}

// overlays returns the overlay networks and that of the probes, whose ID is "".
func (c *cluster) overlays(fromInit bool) []spec.Network {
	probes := c.s.Encryption().ProbeNetwork(fromInit)
	probes.ID = ""
	return slices.DeleteFunc(append(c.s.Networks(), probes), func(n spec.Network) bool { return n.Driver != spec.DriverOverlay })
}

func asksEncrypted(n *spec.Network) { n.Options = map[string]string{spec.OptEncrypted: ""} }

// rung is how a node treats a network's packets, from 0 (only plain ones) to 3 (only encrypted ones).
func rung(n spec.Network) int {
	switch {
	case n.Encrypted:
		return 3
	case n.SendsEncrypted():
		return 2
	case n.UsesWireGuard():
		return 1
	}
	return 0
}

// dueSteps returns a command for each step that is under way, by the network's ID.
func (c *cluster) dueSteps() (out []*Convert) {
	if e := c.s.Encryption(); e.Changes() {
		out = append(out, &Convert{Step: e.AllVersion, Now: 1})
	}
	for _, n := range c.s.Conversions().Networks() {
		out = append(out, &Convert{Network: n.ID, Step: n.Version})
	}
	return out
}

// takeSteps takes all steps until none is left.
func (c *cluster) takeSteps() {
	c.Helper()
	for range 20 {
		for _, step := range c.dueSteps() {
			c.apply(Command{Convert: step}) // the cluster may wait for its networks
		}
	}
	if left := c.dueSteps(); len(left) > 0 {
		c.Fatalf("the steps don't end: %+v of %+v", *left[0], c.s.Encryption())
	}
}

// TestEncryptionGoesOnAndOff mixes commands of both directions with steps. However slow a node is, it understands the
// others. A network keeps its VNI, and ends as the last commands have asked.
func TestEncryptionGoesOnAndOff(t *testing.T) {
	for seed := range uint64(300) {
		r, fromInit := rand.New(rand.NewPCG(seed, 0)), seed%2 == 0
		c, _ := newEncryptingCluster(t, fromInit)
		c.strict = seed < 10
		all, own := fromInit, map[string]bool{}
		names := []string{c.net("first", nil).Name}
		type span struct{ low, high int }
		spans, vnis := map[string]span{}, map[string]uint32{}
		// look notes the rungs that nodes can be at. All have applied the last step of the network with the ID completed.
		look := func(completed *Convert) {
			cluster, _ := c.s.Cluster()
			for _, n := range c.overlays(fromInit) {
				at, known := spans[n.ID]
				if !known {
					at, vnis[n.ID] = span{rung(n), rung(n)}, n.WireVNI()
				}
				at = span{min(at.low, rung(n)), max(at.high, rung(n))}
				exposed := cluster.Encrypt && !n.Encrypted
				if at.high-at.low > 1 || n.WireVNI() != vnis[n.ID] || exposed {
					t.Fatalf("seed %d: nodes are at %v, the VNI was %d, and the cluster encrypts: %t: %+v", seed, at, vnis[n.ID], cluster.Encrypt, n)
				}
				if completed != nil && completed.Network == n.ID {
					at = span{rung(n), rung(n)}
				}
				spans[n.ID] = at
			}
		}
		for i := range 60 {
			name, off := names[r.IntN(len(names))], r.IntN(2) == 0
			switch kind, due := r.IntN(12), c.dueSteps(); {
			case kind == 0 && off:
				names = append(names, c.net("n"+strconv.Itoa(i), nil).Name)
			case kind == 0:
				name = c.net("n"+strconv.Itoa(i), asksEncrypted).Name
				names, own[name] = append(names, name), true
			case kind == 1:
				c.must(Command{Convert: &Convert{Cancel: off}})
				all = !off
			case kind == 2 && off && all:
				c.convertFails(Convert{Network: name, Cancel: true}, ErrInvalid, "cluster update --encrypt=false")
			case kind == 2:
				c.must(Command{Convert: &Convert{Network: name, Cancel: off}})
				own[name] = !off
			case len(due) > 0:
				step := due[r.IntN(len(due))]
				look(step)
				c.apply(Command{Convert: step})
			}
			look(nil)
		}
		c.takeSteps()
		some := all
		for _, name := range names {
			n, _ := c.s.Network(name)
			option, _, _ := spec.ParseEncrypted(n.Options)
			if n.Encrypted != (all || own[name]) || option != own[name] || n.UsesWireGuard() != n.Encrypted {
				t.Fatalf("seed %d: the cluster encrypts: %t, the network has asked: %t: %+v", seed, all, own[name], n)
			}
			some = some || own[name]
		}
		cluster, _ := c.s.Cluster()
		e := c.s.Encryption()
		relay := (&spec.View{Encryption: e}).RelayNetwork()
		if cluster.Encrypt != all || e.ProbeNetwork(fromInit).Encrypted != all || relay.Encrypted != some {
			t.Fatalf("seed %d: want all encrypted: %t, and some: %t: %+v, %+v", seed, all, some, cluster, e)
		}
	}
}

// TestTurningOffOnIPv6: the devices of IPv4 can't stay, so their VNI doesn't either.
func TestTurningOffOnIPv6(t *testing.T) {
	c, ns := newEncryptingCluster(t, true)
	for i, n := range ns {
		c.moveTo("fd00::"+strconv.Itoa(i+1), n)
	}
	for _, off := range []bool{true, false} {
		c.must(Command{Convert: &Convert{Cancel: off}})
		c.takeSteps()
		for _, n := range c.overlays(true) {
			if n.WireVNI() != n.VNI || n.Encrypted == off || n.Converted == off {
				t.Errorf("off: %t: %+v", off, n)
			}
		}
	}
}

func TestWhatKeepsEncryptionOn(t *testing.T) {
	c, ns := newEncryptingCluster(t, true)
	c.atLevel(levels.V1_1, ns[1])
	c.convertFails(Convert{Cancel: true}, ErrLevel, "below feature level 30")
	c.atLevel(levels.V1_2, ns[1])
	mesh, _ := newEncryptingCluster(t, false)
	mesh.s.cluster.Mesh, mesh.strict = true, false
	mesh.convertFails(Convert{Cancel: true}, ErrInvalid, "the mesh encrypts")

	// A node without WireGuard keeps nobody from a change of mind, and an older one from the networks afterwards.
	c.encryptOn(false, ns[1])
	c.must(Command{Convert: &Convert{Cancel: true}})
	c.must(Command{Convert: &Convert{}})
	c.takeSteps()
	if n, _ := c.s.Network("default"); !n.Encrypted || n.Converted || n.Opened {
		t.Errorf("after a cancel: %+v", n)
	}
	c.must(Command{Convert: &Convert{Cancel: true}})
	c.takeSteps()
	c.atLevel(levels.V1_1, ns[0])
	web := c.service(svcSpec("web", 2, "default"))
	c.settle()
	if tasks := c.live(web.ID); len(tasks) != 2 || tasks[0].Node != ns[1].id || tasks[1].Node != ns[1].id {
		t.Errorf("the tasks are %+v", tasks)
	}
}

func TestPublicClusterBeginsToEncrypt(t *testing.T) {
	upgraded := func(addr string, mesh bool) *cluster {
		c, ns := newEncryptingCluster(t, false)
		c.strict = false // no command makes these changes
		c.s.nodes[ns[1].id].Addr, c.s.cluster.Mesh = netip.MustParseAddr(addr), mesh
		encryptPublicCluster(c.s)
		return c
	}
	for addr, want := range map[string]bool{
		"203.0.113.7": true, "2001:db8::7": true, spec.MeshAddr(2).String(): false,
		"10.0.0.7": false, "100.64.0.7": false, "169.254.0.7": false, "127.0.0.1": false, "fd00::7": false, "fe80::7": false,
	} {
		if got := upgraded(addr, false).s.Encryption().Planned; got != want {
			t.Errorf("with a node at %s, the cluster begins to encrypt: %t", addr, got)
		}
	}
	if upgraded("203.0.113.7", true).s.Encryption().Planned {
		t.Error("a mesh begins to encrypt")
	}

	// While the trial lasts, networks are as they were.
	c := upgraded("203.0.113.7", false)
	c.must(Command{Convert: c.dueSteps()[0]})
	c.net("meanwhile", nil)
	for _, n := range c.overlays(false) {
		if n.UsesWireGuard() || n.Converted {
			t.Errorf("during the trial: %+v", n)
		}
	}
	if e := c.s.Encryption(); e.Trial() != spec.TrialNetwork.ID || !e.On() || !e.PlainRelay {
		t.Fatalf("during the trial: %+v", e)
	}
	c.takeSteps()
	if n, _ := c.s.Network("meanwhile"); !n.Encrypted || !c.s.cluster.Encrypt {
		t.Errorf("after the steps: %+v, %+v", n, c.s.cluster)
	}

	c = upgraded("203.0.113.7", false)
	c.net("secure", asksEncrypted)
	if !c.s.Encryption().Planned {
		t.Error("the first encrypted network has ended the plan")
	}
	c.must(Command{Convert: &Convert{Cancel: true}})
	if n, _ := c.s.Network("secure"); len(c.dueSteps()) > 0 || !n.Encrypted {
		t.Errorf("after a cancel: %+v, %+v", c.s.Encryption(), n)
	}
}
