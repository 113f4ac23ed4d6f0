package state

import (
	"cmp"
	"slices"
	"testing"

	"github.com/shoalnet/shoal/internal/diagnosis/advice"
	"github.com/shoalnet/shoal/spec"
)

// TestOneEntryIsAWholeRule: an entry of the list keeps tasks off a node, and tells users why.
func TestOneEntryIsAWholeRule(t *testing.T) {
	defer func(old []filter) { filters = old }(filters)
	filters = append(slices.Clone(filters), filter{
		name: "test",
		bars: func(c candidate) bool { return c.node().Name != "n3" },
		why:  says("is too warm"),
		sum:  func(g group) (string, string) { return g.is("too warm"), "cool " + g.who() },
	})
	c := newCluster(t)
	nodes := c.joinAll(3)
	sp := svcSpec("web", 2)
	sp.MaxPerNode = 1
	web := c.service(sp).ID
	c.settle()
	var got []string
	for _, task := range c.s.Tasks(TaskFilter{Service: web}) {
		got = append(got, cmp.Or(task.Node, task.Status.Message))
	}
	want := []string{nodes[2].id, "no node fits: n3 has the maximum of replicas (1); n1, n2 are too warm; " +
		"you can add a node, or allow more with " + advice.AllowMore.For("web") + ", or cool n1, n2"}
	if !slices.Equal(got, want) {
		t.Errorf("got  %q\nwant %q", got, want)
	}
	p := newPlanner(c.s, c.now)
	if why := p.refusal(p.known(c.s.services[web]), c.s.nodes[nodes[0].id]); why != "is too warm" {
		t.Errorf("the node with a replica's data %s", why)
	}
}

// TestRefusalOfANodeThatIsCutOff: the reason is not that of a move.
func TestRefusalOfANodeThatIsCutOff(t *testing.T) {
	c, web, nodes := cutCluster(t, spec.StartFirst)
	c.cut(nodes[1], false)
	p, n := newPlanner(c.s, c.now), c.s.nodes[nodes[1].id]
	sv := p.known(c.s.services[web])
	sv.replaces = runningIn(sv.v, 1)
	if got, want := p.refusal(sv, n), cutOffText(n); got != want {
		t.Errorf("got %q, want %q", got, want)
	}
}

func TestFiltersAreComplete(t *testing.T) {
	names := map[string]bool{"": true}
	for _, f := range filters {
		if names[f.name] || f.bars == nil || f.why != nil && f.sum == nil {
			t.Errorf("filter %q needs a name of its own, bars, and sum if it has why", f.name)
		}
		names[f.name] = true
	}
	if len(filters) > 64 {
		t.Error("a filterSet has too few bits")
	}
}
