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

func (c *cluster) setReplicas(name string, replicas int) {
	c.Helper()
	c.must(Command{UpdateService: &UpdateService{Ref: name, Replicas: &replicas}})
}

// openDeploy begins a deploy of the stack shop.
func (c *cluster) openDeploy(open ChangeHistory) *DeployRef {
	c.Helper()
	open.Stack, open.Version = "shop", c.s.index
	if open.Kind == "" {
		open.Kind = spec.DeployFiles
	}
	return &DeployRef{"shop", c.must(Command{ChangeHistory: &open}).Deploy}
}

// deploy scales services of the stack shop, as in "web=2", and ends with an outcome unless that is empty.
func (c *cluster) deploy(outcome string, scales ...string) *DeployRef {
	c.Helper()
	ref := c.openDeploy(ChangeHistory{})
	for _, scale := range scales {
		name, count, _ := strings.Cut(scale, "=")
		c.must(Command{Deploy: ref, UpdateService: &UpdateService{Ref: name, Replicas: new(int(count[0] - '0'))}})
	}
	if outcome != "" {
		c.must(Command{ChangeHistory: &ChangeHistory{Stack: "shop", Close: ref.Number, Outcome: outcome, Made: true}})
	}
	return ref
}

// foundShop has the services db and web of one replica each, which no deploy has made.
func foundShop(t tb) *cluster {
	c := newCluster(t)
	c.stackService("shop", "db")
	c.stackService("shop", "web")
	return c
}

// wantWayBack compares what a rollback of shop restores with a text like "1: db=1 -new".
func (c *cluster) wantWayBack(to int, want string) {
	c.Helper()
	words := []string{"none"}
	if w, err := c.s.histories.WayBack("shop", to, c.now); err == nil {
		words = []string{fmt.Sprint(w.To.Number, ":")}
		for _, sp := range w.Services {
			words = append(words, fmt.Sprint(sp.Name, "=", sp.Replicas))
		}
		for _, name := range w.Removed {
			words = append(words, "-"+name)
		}
	}
	if got := strings.Join(words, " "); got != want {
		c.Fatalf("the way back is %q, want %q", got, want)
	}
}

func TestWayBack(t *testing.T) {
	const ok, failed = spec.DeploySucceeded, spec.DeployFailed
	for name, k := range map[string]struct {
		play func(*cluster)
		want string
	}{
		"no deploy":   {func(*cluster) {}, "none"},
		"one deploy":  {func(c *cluster) { c.deploy(ok, "web=2") }, "1: web=1"},
		"two":         {func(c *cluster) { c.deploy(ok, "web=2"); c.deploy(ok, "db=3") }, "2: db=1"},
		"two failed":  {func(c *cluster) { c.deploy(ok, "web=2"); c.deploy(failed, "web=3"); c.deploy(failed, "web=4", "db=4") }, "2: db=1 web=2"},
		"one unended": {func(c *cluster) { c.deploy("", "web=2"); c.deploy(ok, "web=3") }, "1: web=1"},
		"a retry":     {func(c *cluster) { c.deploy(failed, "web=2"); c.deploy(ok) }, "1: web=1"},
		"a scale":     {func(c *cluster) { c.deploy(ok, "web=2"); c.setReplicas("web", 7); c.deploy(ok, "web=3") }, "2: web=7"},
		"recovered": {func(c *cluster) {
			ref := c.deploy(failed, "web=2")
			c.must(Command{ChangeHistory: &ChangeHistory{Stack: "shop", Close: ref.Number, Outcome: ok}})
			c.deploy(ok, "web=3")
		}, "2: web=2"},
		"a failed rollback": {func(c *cluster) {
			c.deploy(ok, "web=2")
			c.openDeploy(ChangeHistory{Kind: spec.DeployRollback, To: 1})
		}, "1: web=1"},
		"a failed rollback of the user's choice": {func(c *cluster) {
			c.deploy(ok, "web=2")
			ref := c.openDeploy(ChangeHistory{Kind: spec.DeployRollback, To: 1, Chosen: true})
			c.must(Command{Deploy: ref, UpdateService: &UpdateService{Ref: "web", Replicas: new(1)}})
		}, "2: web=2"},
		"more failures than are kept": {func(c *cluster) {
			c.deploy(ok, "web=2")
			for i := range spec.KeptDeploys + 2 {
				c.deploy(failed, fmt.Sprint("web=", 3+i%2))
			}
			if n := len(c.s.histories.Of("shop").Deploys); n != spec.KeptDeploys+1 {
				t.Errorf("%d deploys are kept", n)
			}
		}, "2: db=1 web=2"},
	} {
		t.Run(name, func(t *testing.T) {
			c := foundShop(t)
			k.play(c)
			c.wantWayBack(0, k.want)
			c.checkReplay(len(c.log) - 1)
		})
	}
}

func TestRecordIsOnlyItsDeploy(t *testing.T) {
	c := foundShop(t)
	c.stackService("blog", "foreign")
	ref := c.deploy("", "web=2", "foreign=2")
	c.setReplicas("db", 5)
	c.stackService("shop", "added")
	c.deploy(spec.DeploySucceeded, "web=3")
	c.wantWayBack(2, "2: db=1 web=2 -added")
	c.wantWayBack(9, "none")

	late := c.apply(Command{Deploy: ref, UpdateService: &UpdateService{Ref: "web", Replicas: new(9)}})
	wantErr(t, late.Err, ErrConflict, "deploy 3 of stack shop has ended this one")
	late = c.apply(Command{ChangeHistory: &ChangeHistory{Stack: "shop", Kind: spec.DeployRollback, Version: 1}})
	wantErr(t, late.Err, ErrConflict, "changed by another command")
	if got := c.s.histories.Of("shop").Deploys[1].Outcome; got != spec.DeploySuperseded {
		t.Errorf("deploy 2 has the outcome %s", got)
	}
}

func TestHistoryKeepsAVersionWithoutItsData(t *testing.T) {
	c := foundShop(t)
	version := func(data string) spec.Blob {
		return spec.Blob{ID: c.id("blob"), Kind: spec.KindSecret, Name: "pw", Labels: labelsOfStack("shop"), Data: []byte(data)}
	}
	first := version("1")
	c.must(Command{CreateBlob: &CreateBlob{Blob: first}})
	c.must(Command{Deploy: c.openDeploy(ChangeHistory{}), ReplaceBlob: &ReplaceBlob{Blob: version("2")}})
	if w, _ := c.s.histories.WayBack("shop", 0, 0); len(w.Blobs) != 1 || w.Blobs[0].ID != first.ID || w.Blobs[0].Data != nil {
		t.Fatalf("the way back has %+v", w.Blobs)
	}
	for range spec.KeptDeploys {
		if c.s.blobs[first.ID] == nil {
			t.Fatal("the former version is gone before its deploy")
		}
		c.deploy(spec.DeploySucceeded)
	}
	if c.s.blobs[first.ID] != nil {
		t.Fatal("the former version has outlasted its deploy")
	}
}

func TestHistoryEndsWithItsStack(t *testing.T) {
	c := foundShop(t)
	ref := c.openDeploy(ChangeHistory{})
	for _, name := range []string{"db", "web"} {
		c.must(Command{Deploy: ref, RemoveService: &RemoveService{Ref: name}})
	}
	c.wantWayBack(0, "1: db=1 web=1")
	c.stackService("shop", "new")
	c.must(Command{RemoveService: &RemoveService{Ref: "new"}})
	c.wantWayBack(0, "none")

	c.strict = false
	for i := range maxEmptyStacks + 5 {
		c.must(Command{ChangeHistory: &ChangeHistory{Stack: fmt.Sprint("empty", i), Kind: spec.DeployFiles}})
	}
	if got := len(c.s.histories.byStack); got != maxEmptyStacks {
		t.Errorf("%d histories are kept", got)
	}
}

func TestFailedRollbackOfAForeignImageIsTriedAgain(t *testing.T) {
	c := foundShop(t)
	setImage := func(by *DeployRef, image string) {
		sp := c.s.serviceNamed("web").Spec.Clone()
		sp.Task.Image = image
		c.must(Command{Deploy: by, UpdateService: &UpdateService{Ref: "web", Spec: &sp}})
	}
	wantGood := func(when string) {
		w, err := c.s.histories.WayBack("shop", 0, c.now)
		if err != nil || len(w.Services) != 1 || w.Services[0].Task.Image != "web:good" {
			t.Fatalf("%s, the way back has %+v: %v", when, w.Services, err)
		}
	}
	setImage(nil, "web:good")
	c.deploy(spec.DeploySucceeded, "web=2")
	setImage(nil, "web:bad")
	wantGood("after the update")
	ref := c.openDeploy(ChangeHistory{Kind: spec.DeployRollback, To: 2})
	wantGood("after a rollback that has only begun")
	setImage(ref, "web:good")
	wantGood("after a rollback that hasn't ended")
}

func TestDeployIsJudgedByWhatHasChanged(t *testing.T) {
	c := foundShop(t) // no replica runs, because there is no node
	c.deploy(spec.DeployDetached, "web=0")
	if c.s.histories.Judge("shop", c.now, false) == nil {
		t.Error("a service that the deploy hasn't changed holds back its outcome")
	}
	c.deploy(spec.DeployFailed, "db=2")
	c.deploy(spec.DeployDetached)
	if got := c.s.histories.Judge("shop", c.now, false); got != nil {
		t.Errorf("the retry of a failed deploy ends as %s, though no replica runs", got.Outcome)
	}
}
