package state

import (
	"strings"
	"testing"

	"pgregory.net/rapid"

	"github.com/shoalnet/shoal/spec"
)

var multi, amdOnly = "sha256:" + strings.Repeat("b", 64), "sha256:" + strings.Repeat("a", 64)

// mixedCluster has the nodes n1 of arm64, and n2 and n3 of amd64.
func mixedCluster(t tb) *cluster {
	t.Helper()
	c := newCluster(t)
	for i, sim := range c.joinAll(3) {
		n := c.s.nodes[sim.id].Node
		n.Platform, n.Containers, n.Level = []string{"linux/arm64", "linux/amd64", "linux/amd64"}[i], true, Level
		c.must(Command{UpsertNode: &UpsertNode{Node: n}})
	}
	c.must(Command{RaiseLevel: &RaiseLevel{Level: Level}})
	return c
}

func (c *cluster) noteVariants(digest string, platforms ...string) {
	c.Helper()
	c.must(Command{NoteVariants: &NoteVariants{Images: []Variants{{digest, platforms}}}})
}

func withImage(digest string) func(*spec.ServiceSpec) {
	return func(sp *spec.ServiceSpec) { sp.Task.Image = "web@" + digest }
}

func TestReplicasGoWhereTheirImageRuns(t *testing.T) {
	all, amd := map[string]int{"n1": 1, "n2": 1, "n3": 1}, map[string]int{"n2": 1, "n3": 1}
	for name, k := range map[string]struct {
		platforms []string
		want      map[string]int
	}{
		"one platform": {[]string{"linux/amd64"}, amd},
		"32 bits":      {[]string{"linux/386", "linux/arm"}, all},
		"any":          {[]string{"/"}, all},
		"unknown":      {nil, all},
		"no node's":    {[]string{"linux/s390x"}, all}, // the tasks fail, and say why
	} {
		t.Run(name, func(t *testing.T) {
			c := mixedCluster(t)
			sp := svcSpec("web", 0)
			sp.Mode = spec.ModeGlobal
			withImage(amdOnly)(&sp)
			id := c.service(sp).ID
			c.settle()
			if unknown := UnknownImages(c.s); len(c.live(id)) > 0 || len(unknown) != 1 || !unknown[0].Awaited {
				t.Fatalf("before the lookup of %+v:\n%s", unknown, c.dump())
			}
			c.noteVariants(amdOnly, k.platforms...)
			c.settle()
			c.wantSpread(id, k.want)
			if got := c.s.Desired(id); got != len(k.want) {
				t.Errorf("%d replicas are wanted", got)
			}
			c.checkReplay(len(c.log) / 2)
		})
	}
}

// A replica of the version before runs on, although the paused update's image isn't for its node.
func TestVariantsMoveNoRunningReplica(t *testing.T) {
	c := mixedCluster(t)
	sp := svcSpec("web", 3)
	withImage(multi)(&sp)
	id := c.service(sp).ID
	c.noteVariants(multi, "linux/amd64", "linux/arm64")
	c.settle()
	c.change(id, withImage(amdOnly))
	v := c.s.services[id]
	v.Update.State = spec.UpdatePaused
	c.noteVariants(amdOnly, "linux/amd64")
	for _, t := range v.tasks {
		if !c.s.stays(v, t) {
			c.Errorf("%s has to leave its node", t.Name)
		}
	}
}

func TestVariantsMoveNoData(t *testing.T) {
	c := mixedCluster(t)
	sp := svcSpec("db", 1)
	database(&sp)
	withImage(multi)(&sp)
	sp.Constraints = []string{"node.hostname==n1"}
	id := c.service(sp).ID
	c.noteVariants(multi, "linux/amd64", "linux/arm64")
	c.settle()
	c.change(id, func(sp *spec.ServiceSpec) { withImage(amdOnly)(sp); sp.Constraints = nil })
	c.noteVariants(amdOnly, "linux/amd64")
	c.settle()
	c.wantSpread(id, map[string]int{"n1": 1})
}

func TestVariantsAreForgotten(t *testing.T) {
	c := mixedCluster(t)
	sp := svcSpec("web", 0)
	withImage(multi)(&sp)
	id := c.service(sp).ID
	for _, digest := range []string{multi, amdOnly, "sha256:" + strings.Repeat("c", 64)} {
		c.change(id, withImage(digest))
		c.noteVariants(digest, "linux/amd64")
	}
	if got := c.s.variants.snapshot(); len(got) != 2 || got[0].Digest != amdOnly {
		t.Errorf("want the images of the service and of its rollback: %v", got)
	}
}

// TestRandomVariants changes images and nodes, while lookups end early, late or in vain. The plans come to rest, with no
// replica on a node that can't run it.
func TestRandomVariants(t *testing.T) {
	images := map[string][]string{multi: {"linux/amd64", "linux/arm64"}, amdOnly: {"linux/amd64"}}
	digests := rapid.SampledFrom([]string{multi, amdOnly})
	rapid.Check(t, func(t *rapid.T) {
		c := mixedCluster(t)
		sp := svcSpec("web", 4)
		if rapid.Bool().Draw(t, "global") {
			sp.Mode, sp.Replicas = spec.ModeGlobal, 0
		}
		sp.Update = &spec.UpdateConfig{Parallelism: 1, Order: rapid.SampledFrom([]string{spec.StartFirst, spec.StopFirst}).Draw(t, "order")}
		withImage(digests.Draw(t, "first"))(&sp)
		id, nodes := c.service(sp).ID, rapid.SampledFrom(c.sorted())
		t.Repeat(map[string]func(*rapid.T){
			"image":    func(t *rapid.T) { c.change(id, withImage(digests.Draw(t, "image"))) },
			"rollback": func(*rapid.T) { c.apply(Command{UpdateService: &UpdateService{Ref: id, Rollback: true}}) },
			"found":    func(t *rapid.T) { d := digests.Draw(t, "image"); c.noteVariants(d, images[d]...) },
			"in vain":  func(t *rapid.T) { c.noteVariants(digests.Draw(t, "image")) },
			"down":     func(t *rapid.T) { c.down(nodes.Draw(t, "node")) },
			"back":     func(t *rapid.T) { c.back(nodes.Draw(t, "node")) },
			"round":    func(*rapid.T) { c.round() },
			"settle":   func(*rapid.T) { c.settle() },
		})
		for _, n := range c.sorted() {
			c.back(n)
		}
		c.change(id, func(sp *spec.ServiceSpec) { withImage(amdOnly)(sp); sp.ForceUpdate = uint64(len(c.log)) })
		c.noteVariants(amdOnly, images[amdOnly]...)
		c.settle()
		if got := c.spread(id); got["n1"] > 0 || got["n2"]+got["n3"] != max(sp.Replicas, 2) || c.s.Stale(id) > 0 {
			t.Fatalf("%v\n%s", got, c.dump())
		}
		c.checkReplay(len(c.log) / 2)
	})
}
