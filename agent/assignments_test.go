package agent

import (
	"log/slog"
	"os"
	"strings"
	"testing"

	"github.com/shoalnet/shoal/agent/internal/directory"
	"github.com/shoalnet/shoal/internal/control"
	"github.com/shoalnet/shoal/internal/node/assignment"
	"github.com/shoalnet/shoal/internal/node/cache"
	"github.com/shoalnet/shoal/internal/node/identity"
	"github.com/shoalnet/shoal/internal/plane/dataplane"
	"github.com/shoalnet/shoal/internal/state"
	"github.com/shoalnet/shoal/spec"
)

// TestUnknownAssignment: a file that can't be believed leaves the node without an
// assignment, and says so until the managers have said it again. What init and join
// know before that, the keys, is no assignment either.
func TestUnknownAssignment(t *testing.T) {
	m := &member{cfg: Config{DataDir: t.TempDir()}, log: slog.New(slog.DiscardHandler)}
	m.self = identity.NewKeeper(&identity.Identity{NodeID: "n1", Cluster: state.Cluster{ID: "c1"}}, m.cfg.DataDir, nil)
	m.cache = cache.New(cache.Config{DataDir: m.cfg.DataDir, Self: m.self.Get, Latest: m.assigned.Latest, Saved: func(error) {}, Log: m.log})
	m.directory = directory.New(directory.Config{Manager: func() *control.Manager { return nil }})
	path := cache.Path(m.cfg.DataDir)
	m.loadAssignment()
	if err := m.cache.Fault(); m.assigned.Get() != nil || err == nil || !strings.Contains(err.Error(), "the file is missing") {
		t.Errorf("no file: %+v, %v", m.assigned.Get(), err)
	}
	if err := os.WriteFile(path, []byte("{}"), 0o600); err != nil {
		t.Fatal(err)
	}
	m.loadAssignment()
	if err := m.cache.Fault(); m.assigned.Get() != nil || err == nil || !strings.Contains(err.Error(), path) {
		t.Errorf("{}: %+v, %v", m.assigned.Get(), err)
	}
	m.assigned.Preset(&assignment.Assignment{Assignment: dataplane.Assignment{Index: 7, Nodes: []spec.Node{{ID: "n1"}}}})
	m.cache.Save()
	m.assigned.Preset(nil)
	m.loadAssignment()
	_, index := m.directory.Standing("n1")
	if err := m.cache.Fault(); err != nil || !m.assigned.Get().Known() || index != 7 {
		t.Errorf("as it should be: %+v, %v", m.assigned.Get(), err)
	}
	m.assigned.Preset(&assignment.Assignment{Trust: &assignment.Trust{}})
	if err := os.Remove(path); err != nil {
		t.Fatal(err)
	}
	if m.loadAssignment(); m.cache.Fault() != nil || m.assigned.Get() == nil || m.assigned.Get().Known() {
		t.Errorf("after init: %+v, %v", m.assigned.Get(), m.cache.Fault())
	}
}

// TestIdentityIsACopy: the agent sees its member's new name, and a rename changes nothing that a caller is reading.
func TestIdentityIsACopy(t *testing.T) {
	a, id := &Agent{}, &identity.Identity{NodeID: "n1", Name: "old"}
	m := &member{self: identity.NewKeeper(id, t.TempDir(), func(error) {})}
	a.setIdentity(id)
	a.setMember(m)
	before := a.identity()
	m.self.Update(func(id *identity.Identity) { id.Name = "new" })
	a.setMember(nil)
	if after := a.identity(); before.Name != "old" || after.Name != "new" {
		t.Errorf("the names before and after a rename are %s and %s", before.Name, after.Name)
	}
}
