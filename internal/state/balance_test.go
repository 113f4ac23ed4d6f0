package state

import (
	"errors"
	"strings"
	"testing"

	"github.com/shoalnet/shoal/spec"
)

// TestBalanceMode: a mode that a node can't carry out is refused, and stays where it was before
// such a node came.
func TestBalanceMode(t *testing.T) {
	c := newCluster(t)
	ns := c.joinAll(3)
	path := func(n *simNode, name string) {
		x := c.s.nodes[n.id].Node
		x.DataPath = name
		c.must(Command{UpsertNode: &UpsertNode{Node: x}})
	}
	for _, n := range ns {
		path(n, "ipvs")
	}
	sp := svcSpec("db", 1)
	sp.Balance.Mode = spec.BalanceLeastConn
	db := c.service(sp)
	path(ns[1], "nft")
	if r := c.apply(Command{UpdateService: &UpdateService{Ref: db.ID, Spec: &sp}}); r.Err != nil {
		t.Errorf("an update that leaves the mode as it is: %v", r.Err)
	}
	sp.Name = "other"
	r := c.apply(Command{CreateService: &CreateService{ID: c.id("svc"), Spec: sp}})
	if !errors.Is(r.Err, ErrInvalid) || !strings.Contains(r.Err.Error(), "n2 has none") {
		t.Errorf("create: %v", r.Err)
	}
	web := c.service(svcSpec("web", 1))
	sp.Name = "web"
	if r := c.apply(Command{UpdateService: &UpdateService{Ref: web.ID, Spec: &sp}}); !errors.Is(r.Err, ErrInvalid) {
		t.Errorf("update: %v", r.Err)
	}
	sp.Balance.Mode = spec.BalanceHash
	if r := c.apply(Command{UpdateService: &UpdateService{Ref: web.ID, Spec: &sp}}); r.Err != nil {
		t.Errorf("update to a mode that all nodes have: %v", r.Err)
	}
}
