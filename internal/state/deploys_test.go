package state

import (
	"fmt"
	"strings"
	"testing"

	"github.com/shoalnet/shoal/spec"
)

func labelsOfStack(stack string) map[string]string { return map[string]string{spec.LabelStack: stack} }

func (c *cluster) stackService(stack, name string) {
	c.Helper()
	sp := svcSpec(name, 1)
	sp.Labels = labelsOfStack(stack)
	c.service(sp)
}

// deployedShop has the stack shop after its first deploy, with the services db and web of one replica each.
func deployedShop(t tb) *cluster {
	c := newCluster(t)
	c.noteDeploy(NoteDeploy{Services: []string{"db", "web"}})
	c.stackService("shop", "db")
	c.stackService("shop", "web")
	return c
}

// noteDeploy notes a step of the stack shop.
func (c *cluster) noteDeploy(n NoteDeploy) {
	c.Helper()
	_, n.Version = c.s.Deploys().WayBack("shop")
	n.Stack = "shop"
	c.must(Command{NoteDeploy: &n})
}

func (c *cluster) setReplicas(name string, replicas int) {
	c.Helper()
	c.must(Command{UpdateService: &UpdateService{Ref: name, Replicas: &replicas}})
}

// wantWayBack compares what a rollback of shop restores with a text like "db=1 -new".
func (c *cluster) wantWayBack(want string) {
	c.Helper()
	words := []string{"none"}
	if f, _ := c.s.Deploys().WayBack("shop"); f != nil && !f.Empty {
		words = nil
		for _, sp := range f.Services {
			words = append(words, fmt.Sprint(sp.Name, "=", sp.Replicas))
		}
		for _, name := range f.Added {
			words = append(words, "-"+name)
		}
	}
	if got := strings.Join(words, " "); got != want {
		c.Fatalf("the way back is %q, want %q", got, want)
	}
}

func TestDeployKeepsOnlyWhatItChanges(t *testing.T) {
	c := deployedShop(t)
	c.wantWayBack("none")
	c.stackService("blog", "foreign")
	c.noteDeploy(NoteDeploy{Services: []string{"web", "web", "new", "foreign"}})
	c.setReplicas("web", 2)
	c.wantWayBack("web=1 -new")
	c.checkReplay(len(c.log) - 1)
}

func TestDeployAfterAnother(t *testing.T) {
	for name, k := range map[string]struct {
		rest func(*cluster)
		want string
	}{
		"complete":    {func(c *cluster) { c.setReplicas("web", 2) }, "web=2"},
		"half-way":    {func(*cluster) {}, "db=1 web=1"},
		"rolled back": {rollWebBack, "db=1 web=1"},
		"rolled back after its success": {func(c *cluster) {
			rollWebBack(c)
			c.noteDeploy(NoteDeploy{End: true})
		}, "web=1"},
	} {
		t.Run(name, func(t *testing.T) {
			c := deployedShop(t)
			c.noteDeploy(NoteDeploy{Services: []string{"db", "web"}})
			c.setReplicas("db", 2)
			k.rest(c)
			c.noteDeploy(NoteDeploy{Services: []string{"web"}})
			c.wantWayBack(k.want)
			c.checkReplay(len(c.log) - 1)
		})
	}
}

func rollWebBack(c *cluster) {
	c.setReplicas("web", 2)
	c.must(Command{UpdateService: &UpdateService{Ref: "web", Rollback: true}})
}

func TestRollbackTurnsAroundOnlyAfterItsSuccess(t *testing.T) {
	c := deployedShop(t)
	c.noteDeploy(NoteDeploy{Services: []string{"db", "web"}})
	c.setReplicas("db", 2)
	c.setReplicas("web", 2)
	_, planned := c.s.Deploys().WayBack("shop")

	c.noteDeploy(NoteDeploy{Rollback: true, Services: []string{"db", "web"}})
	c.setReplicas("db", 1)
	c.noteDeploy(NoteDeploy{End: true}) // of a deploy that has changed nothing
	c.wantWayBack("db=1 web=1")
	late := c.apply(Command{NoteDeploy: &NoteDeploy{Stack: "shop", Rollback: true, Version: planned}})
	wantErr(t, late.Err, ErrConflict, "changed by another command")

	c.noteDeploy(NoteDeploy{Rollback: true, Services: []string{"web"}})
	c.setReplicas("web", 1)
	c.noteDeploy(NoteDeploy{Rollback: true, End: true})
	c.wantWayBack("db=2 web=2")
	c.checkReplay(len(c.log) - 2)
}

func TestDeployKeepsAVersionWithoutItsData(t *testing.T) {
	c := deployedShop(t)
	version := func(data string) spec.Blob {
		return spec.Blob{ID: c.id("blob"), Kind: spec.KindSecret, Name: "pw", Labels: labelsOfStack("shop"), Data: []byte(data)}
	}
	first, foreign := version("1"), c.secret("foreign", "1")
	c.must(Command{CreateBlob: &CreateBlob{Blob: first}})
	c.noteDeploy(NoteDeploy{Secrets: []string{"pw", foreign.Name}})
	c.must(Command{ReplaceBlob: &ReplaceBlob{Blob: version("2")}})
	if f, _ := c.s.Deploys().WayBack("shop"); len(f.Blobs) != 1 || f.Blobs[0].ID != first.ID || f.Blobs[0].Data != nil {
		t.Fatalf("the record has %+v", f.Blobs)
	}
	if c.s.blobs[first.ID] == nil {
		t.Fatal("the former version is gone")
	}
	c.noteDeploy(NoteDeploy{Services: []string{"web"}})
	if c.s.blobs[first.ID] != nil {
		t.Fatal("the former version has outlasted the next deploy")
	}
}

func TestRecordEndsWithItsStack(t *testing.T) {
	c := deployedShop(t)
	remove := func(name string) { c.must(Command{RemoveService: &RemoveService{Ref: name}}) }
	c.noteDeploy(NoteDeploy{Services: []string{"new", "held"}, Pruned: []string{"db", "web"}})
	remove("db")
	remove("web")
	c.wantWayBack("db=1 web=1 -new -held")
	c.stackService("shop", "new")
	remove("new")
	c.wantWayBack("none")

	c = deployedShop(t)
	c.noteDeploy(NoteDeploy{Services: []string{"web"}})
	c.noteDeploy(NoteDeploy{Forget: true})
	c.wantWayBack("none")
}

func TestRecordsAreBounded(t *testing.T) {
	c := deployedShop(t)
	c.strict = false
	c.noteDeploy(NoteDeploy{Services: []string{"web"}})
	for i := range maxEmptyStacks + 5 {
		c.must(Command{NoteDeploy: &NoteDeploy{Stack: fmt.Sprint("empty", i)}})
	}
	if got := len(c.s.deploys.byStack); got != maxEmptyStacks+1 {
		t.Errorf("%d records are kept", got)
	}
	c.wantWayBack("web=1")

	const part = MaxCommand / 2
	for i := 0; c.s.deploys.byStack["shop"] != nil; i++ {
		if i > MaxDeployRecord/part {
			t.Fatalf("the record has %d names of %d bytes", i, part)
		}
		c.noteDeploy(NoteDeploy{Services: []string{fmt.Sprint(i, strings.Repeat("x", part))}})
	}
}
