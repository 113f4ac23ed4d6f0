package state

import (
	"bytes"
	"net/netip"
	"strings"
	"testing"

	"github.com/shoalnet/shoal/internal/base/levels"
	"github.com/shoalnet/shoal/spec"
)

func meshNode(key byte) *spec.MeshNode { return &spec.MeshNode{Key: bytes.Repeat([]byte{key}, 32)} }

func TestEnableMesh(t *testing.T) {
	c := newCluster(t)
	ns := c.joinAll(2)
	c.must(Command{RaiseLevel: &RaiseLevel{Level: Level}})
	upsert := func(id string, edit func(*spec.Node)) Result {
		n, _ := c.s.NodeByID(id)
		edit(&n)
		return c.apply(Command{UpsertNode: &UpsertNode{Node: n}})
	}
	refused := func(r Result, want string) {
		t.Helper()
		if r.Err == nil || !strings.Contains(r.Err.Error(), want) {
			t.Errorf("got %v, want %q", r.Err, want)
		}
	}
	enable := Command{EnableMesh: &EnableMesh{}}
	upsert(ns[0].id, func(n *spec.Node) { n.Level = Level })
	if r := upsert(ns[1].id, func(n *spec.Node) { n.Level, n.Mesh = levels.V0_3, meshNode(2) }); r.Node.Mesh != nil {
		t.Error("a cluster without the mesh keeps a node's key")
	}
	refused(c.apply(enable), "upgrade shoal there")
	upsert(ns[1].id, func(n *spec.Node) { n.Level, n.Addr = Level, netip.MustParseAddr("fd00::2") })
	refused(c.apply(enable), "IPv6")
	upsert(ns[1].id, func(n *spec.Node) { n.Addr = netip.MustParseAddr("192.0.2.2") })
	c.must(Command{SetNodeStatus: &SetNodeStatus{Nodes: []NodeStatus{{ID: ns[1].id, Status: spec.NodeDown}}}})
	refused(c.apply(enable), "is down")
	upsert(ns[1].id, func(*spec.Node) {})
	c.must(enable)
	c.must(enable)

	upsert(ns[0].id, func(n *spec.Node) { n.Mesh = meshNode(1) })
	refused(upsert(ns[1].id, func(n *spec.Node) { n.Mesh = meshNode(1) }), "the key of another node")
	refused(upsert(ns[1].id, func(n *spec.Node) { n.Mesh = meshNode(0) }), "invalid")
	if n := upsert(ns[1].id, func(n *spec.Node) { n.Mesh, n.Addr = meshNode(2), spec.MeshAddr(1) }).Node; n.Addr != spec.MeshAddr(2) {
		t.Errorf("node number %d has the address %s", n.Number, n.Addr)
	}
	if n := upsert(ns[1].id, func(n *spec.Node) { n.Mesh = nil }).Node; !n.Mesh.Same(meshNode(2)) {
		t.Error("a report without a key removes it")
	}
	joined := upsert(ns[1].id, func(n *spec.Node) {
		n.ID, n.Name, n.Mesh, n.Addr = c.id("node"), "new", meshNode(3), spec.MeshPrefix.Addr()
	})
	if joined.Err != nil || joined.Node.Addr != spec.MeshAddr(3) {
		t.Errorf("the third node: %+v, %v", joined.Node, joined.Err)
	}
}
