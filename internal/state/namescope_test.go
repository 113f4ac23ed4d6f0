package state

import (
	"net/netip"
	"slices"
	"strings"
	"testing"

	"github.com/shoalnet/shoal/internal/base/levels"
	"github.com/shoalnet/shoal/spec"
)

// teams is a cluster with one node, the networks proxy and own, and the level before levels.V0_4.
type teams struct {
	*testing.T
	st *State
}

func newTeams(t *testing.T) teams {
	c := teams{t, New()}
	c.apply(Command{InitCluster: &InitCluster{Cluster: Cluster{ID: "cluster"}, DefaultNetwork: spec.NewID(), Level: levels.V0_3}})
	c.apply(Command{UpsertNode: &UpsertNode{Node: spec.Node{ID: "node", Name: "node", Role: spec.RoleManager, Level: Level,
		Addr: netip.MustParseAddr("192.0.2.1"), ControlPort: 1, GossipPort: 2, Containers: true}}})
	for _, name := range []string{"proxy", "own"} {
		c.apply(Command{CreateNetwork: &CreateNetwork{Network: spec.Network{ID: name + "net", Name: name}}})
	}
	return c
}

func (c teams) apply(cmd Command) Result {
	c.Helper()
	r := c.st.Try(cmd.Stamped(c.st.Level()))
	if r.Err != nil {
		c.Fatalf("%s: %v", cmd.Kind(), r.Err)
	}
	return r
}

// service returns the spec of STACK_NAME, with the alias NAME on some networks.
func (teams) service(name string, networks ...string) spec.ServiceSpec {
	stack, short, _ := strings.Cut(name, "_")
	sp := spec.ServiceSpec{Name: name, Labels: map[string]string{spec.LabelStack: stack}}
	sp.Task.Image = "box"
	for _, n := range networks {
		sp.Networks = append(sp.Networks, spec.NetworkAttachment{Network: n, Aliases: []string{short}})
	}
	return sp
}

func (c teams) create(sp spec.ServiceSpec) {
	c.Helper()
	c.apply(Command{CreateService: &CreateService{ID: spec.NewID(), Spec: sp}})
}

func TestUpgradeKeepsTheTargetsOfNames(t *testing.T) {
	c := newTeams(t)
	for _, sp := range []spec.ServiceSpec{
		c.service("a_db", "proxy"), c.service("b_db", "own"), c.service("b_web", "proxy", "own"), c.service("b_api", "own", "proxy"),
	} {
		c.create(sp)
	}
	if v, _ := c.st.Service("b_web"); !v.Names.Equal(spec.NameScope{}) {
		t.Errorf("before the upgrade, b_web has %+v", v.Names)
	}
	c.apply(Command{RaiseLevel: &RaiseLevel{Level: levels.V0_4}})
	c.apply(Command{UpdateService: &UpdateService{Ref: "b_web", Replicas: new(2)}})
	c.create(c.service("b_new", "proxy", "own"))
	for name, kept := range map[string][]string{"a_db": nil, "b_db": nil, "b_web": {"db"}, "b_api": nil, "b_new": nil} {
		if v, _ := c.st.Service(name); v.Names.Stack != name[:1] || !slices.Equal(v.Names.Kept, kept) {
			t.Errorf("%s has %+v, want it to keep %q", name, v.Names, kept)
		}
	}
}

func TestNodesGetNoSecretsOfOtherNodesTasks(t *testing.T) {
	c := newTeams(t)
	sp := c.service("a_db", "proxy")
	sp.Ports = []spec.Port{{Published: 8080, Target: 80, Protocol: spec.TCP, Mode: spec.PortIngress}} // so every node gets it
	sp.Task.Env, sp.Task.RegistryAuth = []string{"PASSWORD=SECRET"}, "SECRET"
	sp.Task.Mounts = []spec.Mount{{Type: spec.MountVolume, Source: "share", Target: "/v",
		DriverOpts: map[string]string{"type": "cifs", "device": "//server/share", "o": "password=SECRET"}}}
	c.create(sp)
	a, err := c.st.AssignmentFor("node")
	if err != nil || len(a.Services) != 1 {
		t.Fatal(a.Services, err)
	}
	if task := a.Services[0].Spec.Task; task.Env != nil || task.RegistryAuth != "" || task.Mounts[0].DriverOpts != nil {
		t.Errorf("a node without its tasks gets %+v", task)
	}
	if v, _ := c.st.Service("a_db"); !sameJSON(v.Spec.Task, sp.Task) {
		t.Errorf("the stored spec has become %+v", v.Spec.Task)
	}
}
