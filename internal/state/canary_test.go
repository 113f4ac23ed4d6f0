package state

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"pgregory.net/rapid"

	"github.com/shoalnet/shoal/internal/base/levels"
	"github.com/shoalnet/shoal/spec"
)

// tryCanary asks for a canary with a share. fn changes the newest version, and may be nil.
func (c *cluster) tryCanary(id string, percent int, fn func(*spec.ServiceSpec)) error {
	c.Helper()
	u := &UpdateService{Ref: id, Canary: &spec.CanaryRequest{Percent: &percent}}
	if fn != nil {
		v := c.s.services[id]
		if u.Spec = new(v.Spec.Clone()); v.Canary.Active() {
			u.Spec = new(v.Canary.Spec.Clone())
		}
		fn(u.Spec)
	}
	return c.apply(Command{UpdateService: u}).Err
}

func (c *cluster) canary(id string, percent int, fn func(*spec.ServiceSpec)) {
	c.Helper()
	if err := c.tryCanary(id, percent, fn); err != nil {
		c.Fatalf("canary: %v", err)
	}
}

func (c *cluster) wantCanary(id, state string, percent int) {
	c.Helper()
	if got := c.s.services[id].Canary; got == nil || got.State != state || got.Percent != percent {
		c.Fatalf("the canary is %+v, want %s with %d%%\n%s", got, state, percent, c.dump())
	}
}

func (c *cluster) rollBack(id string) error {
	return c.apply(Command{UpdateService: &UpdateService{Ref: id, Rollback: true}}).Err
}

func (c *cluster) promote(id string) error {
	return c.apply(Command{UpdateService: &UpdateService{Ref: id, Promote: true}}).Err
}

// idsOf returns the running tasks of a version.
func (c *cluster) idsOf(id, version string) (out []string) {
	for _, t := range c.live(id) {
		if slices.Contains(t.Spec.Env, "V="+version) {
			out = append(out, t.ID)
		}
	}
	slices.Sort(out)
	return out
}

func refusedWith(t *testing.T, err error, text string) {
	t.Helper()
	if err == nil || !strings.Contains(err.Error(), text) {
		t.Errorf("got %v, want an error with %q", err, text)
	}
}

// TestCanaryPromoted: the share waits for the replicas that can carry it, and a promotion keeps these.
func TestCanaryPromoted(t *testing.T) {
	c, id := updateCluster(t, 3, 10, nil)
	old := c.idsOf(id, "1")
	c.canary(id, 10, env("2"))
	c.wantCanary(id, spec.CanaryStarting, 0)
	refusedWith(t, c.promote(id), "no replica of the canary runs")
	c.settle()
	c.wantCanary(id, spec.CanaryRunning, 10)
	c.wantVersions(id, map[string]int{"V=1": 10, "V=2": 1})
	if c.s.Running(id) != 10 || c.s.Stale(id) != 0 {
		t.Errorf("%d replicas run, %d are stale", c.s.Running(id), c.s.Stale(id))
	}

	c.canary(id, 45, nil)
	c.watch(func() {
		if n := len(c.idsOf(id, "2")); c.s.services[id].Canary.Percent > 10 && n < 5 {
			t.Fatalf("%d replicas have a share of 45%%", n)
		}
	})
	c.wantCanary(id, spec.CanaryRunning, 45)
	c.canary(id, 30, nil)
	c.wantCanary(id, spec.CanaryRunning, 30)
	c.settle()
	kept := c.idsOf(id, "2")
	if now := c.idsOf(id, "1"); !slices.Equal(now, old) || len(kept) != 3 {
		t.Fatalf("want the same old replicas and 3 new ones:\n%s", c.dump())
	}

	if err := c.promote(id); err != nil {
		t.Fatal(err)
	}
	c.watch(func() {
		if n := len(c.live(id)); n < 10 {
			t.Fatalf("only %d replicas run\n%s", n, c.dump())
		}
	})
	c.wantUpdate(id, spec.UpdateCompleted, "")
	c.wantVersions(id, map[string]int{"V=2": 10})
	for _, k := range kept {
		if !slices.Contains(c.idsOf(id, "2"), k) || c.s.services[id].InCanary(k) {
			t.Errorf("task %s of the canary is no ordinary replica now", k)
		}
	}
	refusedWith(t, c.promote(id), "canary promoted on request")
	if err := c.rollBack(id); err != nil {
		t.Fatal(err)
	}
	c.settle()
	c.wantVersions(id, map[string]int{"V=1": 10})
	c.checkReplay(len(c.log) / 2)
}

// TestCanaryRolledBack: the old replicas stay, ending tasks get no share, and a second rollback does nothing.
func TestCanaryRolledBack(t *testing.T) {
	c, id := updateCluster(t, 2, 3, env("0"))
	c.change(id, env("1"))
	c.settle()
	old := c.idsOf(id, "1")
	c.canary(id, 50, env("2"))
	c.settle()
	ending := c.idsOf(id, "2")[0]
	if err := c.rollBack(id); err != nil {
		t.Fatal(err)
	}
	c.scale(id, 3)
	a, _ := c.s.AssignmentFor(c.sorted()[0].id)
	if told := a.Services[0]; !told.InCanary(ending) || told.Canary.Percent != 0 || told.Canary.Spec != nil {
		t.Errorf("nodes are told %+v", told.Canary)
	}
	c.canary(id, 50, env("3"))
	if !c.s.services[id].InCanary(ending) {
		t.Error("the next canary makes a task of the last one count as an old replica")
	}
	if err := c.rollBack(id); err != nil {
		t.Fatal(err)
	}
	refusedWith(t, c.rollBack(id), "nothing to roll back: canary rolled back")
	c.settle()
	if c.wantVersions(id, map[string]int{"V=1": 3}); !slices.Equal(c.idsOf(id, "1"), old) {
		t.Errorf("old replicas were replaced\n%s", c.dump())
	}
	if c.scale(id, 4); c.s.services[id].Canary != nil {
		t.Error("the record of the canary outlasts its tasks and the next change")
	}
}

// TestCanaryKeepsVersions: a stopped, drained or lost replica comes back with its own version.
func TestCanaryKeepsVersions(t *testing.T) {
	c, id := updateCluster(t, 3, 4, nil)
	c.canary(id, 25, env("2"))
	c.settle()
	nodeOf := func(version string) *simNode { return c.nodes[c.s.tasks[c.idsOf(id, version)[0]].Node] }
	for _, version := range []string{"1", "2"} {
		c.must(Command{StopTask: &StopTask{Ref: c.idsOf(id, version)[0]}})
		c.settle()
		n := nodeOf(version)
		c.avail(n, spec.AvailabilityDrain)
		c.watch(func() {
			if len(c.idsOf(id, "1")) < 4 || len(c.idsOf(id, "2")) < 1 {
				t.Fatalf("a drain takes replicas away\n%s", c.dump())
			}
		})
		c.avail(n, spec.AvailabilityActive)
		n = nodeOf(version)
		c.down(n)
		c.settle()
		c.back(n)
		c.settle()
		c.wantVersions(id, map[string]int{"V=1": 4, "V=2": 1})
	}
	c.scale(id, 8)
	c.settle()
	c.wantVersions(id, map[string]int{"V=1": 8, "V=2": 2})
	c.wantCanary(id, spec.CanaryRunning, 25)
	if p := c.s.services[id].Canary.Progress; p != (spec.CanaryProgress{}) {
		t.Errorf("no program has failed, but the counts are %+v", p)
	}
}

// TestUpdatesDuringCanary: what both versions share changes for both, and a promotion keeps it.
func TestUpdatesDuringCanary(t *testing.T) {
	c, id := updateCluster(t, 2, 2, func(sp *spec.ServiceSpec) { sp.Labels = map[string]string{"v": "1", "gone": "x"} })
	c.canary(id, 50, func(sp *spec.ServiceSpec) { env("2")(sp); sp.Labels["v"] = "2" })
	c.settle()
	for name, change := range map[string]func(*spec.ServiceSpec){
		"the canary's version": env("2"),
		"another version":      env("3"),
		"force":                func(sp *spec.ServiceSpec) { sp.ForceUpdate++ },
		"constraint":           func(sp *spec.ServiceSpec) { sp.Constraints = []string{"node.name==n1"} },
		"dnsrr":                func(sp *spec.ServiceSpec) { sp.EndpointMode = spec.EndpointModeDNSRR },
	} {
		sp := c.s.services[id].Spec.Clone()
		change(&sp)
		t.Log(name)
		refusedWith(t, c.apply(Command{UpdateService: &UpdateService{Ref: id, Spec: &sp}}).Err, "svc promote web")
	}
	refusedWith(t, c.apply(Command{UpdateService: &UpdateService{Ref: id, Rebalance: true}}).Err, "svc promote web")
	refusedWith(t, c.tryCanary(id, 50, env("1")), "the old version again")

	c.network("back", "")
	c.must(Command{ConnectNetwork: &ConnectNetwork{Network: "back", Target: id}})
	c.change(id, func(sp *spec.ServiceSpec) {
		sp.Labels = map[string]string{"v": "1", "new": "y"}
		sp.Ports = []spec.Port{{Published: 80, Target: 80, Protocol: spec.TCP, Mode: spec.PortIngress}}
	})
	c.canary(id, 50, env("3"))
	c.settle()
	c.wantVersions(id, map[string]int{"V=1": 2, "V=3": 1})
	if err := c.promote(id); err != nil {
		t.Fatal(err)
	}
	c.settle()
	c.wantVersions(id, map[string]int{"V=3": 2})
	sp := c.s.services[id].Spec
	if fmt.Sprint(sp.Labels) != "map[new:y v:2]" || len(sp.Ports) != 1 || len(sp.Networks) != 2 {
		t.Errorf("after the promotion: %+v", sp)
	}
}

func TestCanaryRefused(t *testing.T) {
	volume := func(sp *spec.ServiceSpec) {
		sp.Task.Image, sp.Task.Mounts = "db", []spec.Mount{{Type: spec.MountVolume, Source: "data", Target: "/data"}}
	}
	port := func(mode string) func(*spec.ServiceSpec) {
		return func(sp *spec.ServiceSpec) {
			sp.Ports = []spec.Port{{Published: 80, Target: 80, Protocol: spec.TCP, Mode: mode}}
		}
	}
	for _, x := range []struct {
		want         string
		old, changed func(*spec.ServiceSpec)
	}{
		{"writes to a volume", volume, func(sp *spec.ServiceSpec) { sp.Task.Mounts = nil }},
		{"writes to a volume", nil, volume},
		{"a job", func(sp *spec.ServiceSpec) { sp.Mode = spec.ModeReplicatedJob }, nil},
		{"dnsrr", func(sp *spec.ServiceSpec) { sp.EndpointMode = spec.EndpointModeDNSRR }, nil},
		{"mode=host", port(spec.PortHost), nil},
		{"mode=local", port(spec.PortLocal), nil},
		{"share the setting ports", nil, port(spec.PortIngress)},
		{"no replicas", func(sp *spec.ServiceSpec) { sp.Replicas = 0 }, nil},
		{"no virtual IP", func(sp *spec.ServiceSpec) { sp.Networks = []spec.NetworkAttachment{{Network: "host"}} }, nil},
		{"no new version", nil, env("1")},
	} {
		c, id := updateCluster(t, 1, 1, x.old)
		refusedWith(t, c.tryCanary(id, 10, func(sp *spec.ServiceSpec) {
			if env("2")(sp); x.changed != nil {
				x.changed(sp)
			}
		}), x.want)
	}

	c, id := updateCluster(t, 2, 2, nil)
	refusedWith(t, c.tryCanary(id, 101, env("2")), "use 0% to 100%")
	refusedWith(t, c.promote(id), "has no canary")
	c.change(id, env("2"))
	refusedWith(t, c.tryCanary(id, 10, env("3")), "isn't complete")
	c.settle()
	older := c.s.nodes[c.sorted()[1].id].Node
	older.Level = levels.V0_2
	c.must(Command{UpsertNode: &UpsertNode{Node: older}})
	refusedWith(t, c.tryCanary(id, 10, env("3")), "n2 is below feature level 12")
}

// TestCanaryPlacement: a global service has a canary on each node, and a limit per node is for both versions.
func TestCanaryPlacement(t *testing.T) {
	c, id := updateCluster(t, 3, 0, func(sp *spec.ServiceSpec) { sp.Mode = spec.ModeGlobal })
	c.canary(id, 5, env("2"))
	c.settle()
	c.join("n4")
	c.settle()
	c.wantCanary(id, spec.CanaryRunning, 5)
	c.wantVersions(id, map[string]int{"V=1": 4, "V=2": 4})
	if err := c.promote(id); err != nil {
		t.Fatal(err)
	}
	c.settle()
	c.wantVersions(id, map[string]int{"V=2": 4})

	c, id = updateCluster(t, 2, 2, func(sp *spec.ServiceSpec) { sp.MaxPerNode = 1 })
	c.canary(id, 50, env("2"))
	c.settle()
	if c.wantCanary(id, spec.CanaryStarting, 0); c.s.CanaryReplicas(id).Unplaced == "" {
		t.Error("nothing says why the canary has no node")
	}
	c.join("n3")
	c.settle()
	c.wantCanary(id, spec.CanaryRunning, 50)
}

// TestCanaryJudged: failures are counted, and a verdict holds only for the round that it is of.
func TestCanaryJudged(t *testing.T) {
	c, id := updateCluster(t, 2, 2, func(sp *spec.ServiceSpec) { sp.RestartMax = 2 })
	c.broken("2")
	c.canary(id, 50, env("2"))
	c.settle()
	was := *c.s.services[id].Canary
	if was.Progress.New.Failures != 3 || was.Percent != 0 || !strings.Contains(was.Message, "failed") {
		t.Fatalf("after three failures: %+v", was)
	}
	c.canary(id, 50, env("3"))
	c.settle()
	verdict := &JudgeCanary{Service: id, Round: was.Round, Verdict: spec.CanaryRolledBack, Reason: "why", Now: c.now}
	if err := c.apply(Command{JudgeCanary: verdict}).Err; !errors.Is(err, ErrConflict) {
		t.Fatalf("a verdict on the version before: %v", err)
	}
	verdict.Round, verdict.Verdict = c.s.services[id].Canary.Round, spec.CanaryPromoted
	verdict.Progress.Watched = time.Minute
	c.s.TakeEvents()
	c.must(Command{JudgeCanary: verdict})
	tells := func(e Event) bool { return e.Attributes["message"] == "canary promoted: why" }
	if !slices.ContainsFunc(c.s.TakeEvents(), tells) {
		t.Error("no event has the reason")
	}
	c.settle()
	c.wantVersions(id, map[string]int{"V=3": 2})
}

// TestCanaryWaitsForALostReplica: a replica that is lost with its node doesn't count for the share, even if the plan
// has nothing else to do because a drain has already begun to replace it.
func TestCanaryWaitsForALostReplica(t *testing.T) {
	c, id := updateCluster(t, 3, 2, func(sp *spec.ServiceSpec) { sp.Update = &spec.UpdateConfig{Order: spec.StartFirst} })
	c.canary(id, 100, env("2"))
	c.plan()
	replicas := c.s.services[id].newVersion().tasks
	start := func(x *task) {
		c.nodes[x.Node].tasks[x.ID] = spec.TaskStatus{State: spec.TaskRunning}
		c.reportAll(c.nodes[x.Node])
	}
	drained := c.nodes[replicas[0].Node]
	start(replicas[0])
	c.avail(drained, spec.AvailabilityDrain)
	for range 3 { // each version has its turn
		c.plan()
	}
	start(replicas[1])
	c.down(drained)
	c.plan()
	c.wantCanary(id, spec.CanaryStarting, 0)
	c.settle()
	c.wantCanary(id, spec.CanaryRunning, 100)
}

// TestCanaryKeepsItsSecret: a secret that only the new version has is in use, even while no task has it.
func TestCanaryKeepsItsSecret(t *testing.T) {
	c, id := updateCluster(t, 1, 1, nil)
	key := func(data string) spec.Blob {
		return spec.Blob{ID: c.id("blob"), Kind: spec.KindSecret, Name: "key", Data: []byte(data)}
	}
	c.must(Command{CreateBlob: &CreateBlob{Blob: key("1")}})
	c.canary(id, 10, func(sp *spec.ServiceSpec) { sp.Task.Secrets = []spec.BlobRef{{Name: "key"}} })
	refusedWith(t, c.apply(Command{RemoveBlob: &RemoveBlob{Kind: spec.KindSecret, Ref: "key"}}).Err, "by service web")
	c.must(Command{ReplaceBlob: &ReplaceBlob{Blob: key("2")}})
	if c.s.blobs[c.s.services[id].Canary.Spec.Task.Secrets[0].ID] == nil {
		t.Error("the canary's version of the secret is gone")
	}
}

// randomCanary is an action of the random tests: a command of canaries for any service, valid or not.
func (c *cluster) randomCanary(t *rapid.T) {
	all := c.s.Services()
	if len(all) == 0 {
		return
	}
	v := rapid.SampledFrom(all).Draw(t, "service")
	percent := rapid.SampledFrom([]int{0, 10, 50, 100}).Draw(t, "percent")
	switch rapid.IntRange(0, 7).Draw(t, "step") { // refusals are part of the test
	case 0:
		_ = c.promote(v.ID)
	case 1:
		_ = c.rollBack(v.ID)
	case 2:
		_ = c.tryCanary(v.ID, percent, nil)
	case 3:
		if v.Canary != nil {
			verdict := rapid.SampledFrom([]string{"", spec.CanaryPromoted, spec.CanaryRolledBack}).Draw(t, "verdict")
			c.apply(Command{JudgeCanary: &JudgeCanary{Service: v.ID, Round: v.Canary.Round, Verdict: verdict, Now: c.now}})
		}
	default:
		_ = c.tryCanary(v.ID, percent, env(fmt.Sprint("c", rapid.IntRange(1, 2).Draw(t, "version"))))
	}
}

// checkCanaries wants the new version to run only in tasks that nodes know as the canary's.
func checkCanaries(t tb, s *State) {
	t.Helper()
	for _, v := range s.services {
		if err := checkStoredCanary(v); err != nil {
			t.Fatalf("%v", err)
		}
		c := v.Canary
		for _, x := range v.tasks {
			switch in := v.InCanary(x.ID); {
			case c.Active() && x.rev == c.Revision && !in, c.Active() && x.rev == v.rev && in:
				t.Fatalf("task %s of revision %d is on the wrong side of %+v", x.Name, x.rev, c)
			case in && !c.Active() && x.Desired == spec.DesiredRunning:
				t.Fatalf("task %s runs on after its canary's end", x.Name)
			}
		}
	}
}

// TestRandomCanaries: whatever happens to nodes, tasks and the number of replicas, both versions come to rest with
// their replicas, and the canary's end leaves one version.
func TestRandomCanaries(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		c, id := updateCluster(t, 3, rapid.IntRange(1, 7).Draw(t, "replicas"), func(sp *spec.ServiceSpec) {
			sp.Update = &spec.UpdateConfig{Parallelism: rapid.IntRange(0, 2).Draw(t, "parallelism"),
				Order: rapid.SampledFrom([]string{spec.StartFirst, spec.StopFirst}).Draw(t, "order")}
		})
		percent, version := rapid.IntRange(0, 100).Draw(t, "percent"), 2
		c.canary(id, percent, env("2"))
		node := func(t *rapid.T) *simNode { return rapid.SampledFrom(c.sorted()).Draw(t, "node") }
		t.Repeat(map[string]func(*rapid.T){
			"share": func(t *rapid.T) { percent = rapid.IntRange(0, 100).Draw(t, "percent"); c.canary(id, percent, nil) },
			"fix":   func(*rapid.T) { version++; c.canary(id, percent, env(fmt.Sprint(version))) },
			"scale": func(t *rapid.T) { c.scale(id, rapid.IntRange(1, 7).Draw(t, "replicas")) },
			"down":  func(t *rapid.T) { c.down(node(t)) },
			"back":  func(t *rapid.T) { c.back(node(t)) },
			"drain": func(t *rapid.T) { c.avail(node(t), rapid.SampledFrom([]string{"active", "drain"}).Draw(t, "to")) },
			"crash": func(t *rapid.T) {
				if ts := c.live(id); len(ts) > 0 {
					x := rapid.SampledFrom(ts).Draw(t, "victim")
					c.nodes[x.Node].tasks[x.ID] = spec.TaskStatus{State: spec.TaskFailed, ExitCode: 1}
					c.reportAll(c.nodes[x.Node])
				}
			},
			"clocks": c.clocks,
			"": func(t *rapid.T) {
				for range rapid.IntRange(0, 6).Draw(t, "rounds") {
					c.round()
				}
				checkInvariants(t, c.s)
			},
		})
		for _, n := range c.sorted() {
			c.back(n)
			c.avail(n, spec.AvailabilityActive)
		}
		c.settle()
		replicas, latest := c.s.services[id].Spec.Replicas, fmt.Sprint("V=", version)
		c.wantCanary(id, spec.CanaryRunning, percent)
		c.wantVersions(id, map[string]int{"V=1": replicas, latest: max(1, (replicas*percent+99)/100)})
		end := c.promote
		if rapid.Bool().Draw(t, "back") {
			end, latest = c.rollBack, "V=1"
		}
		if err := end(id); err != nil {
			t.Fatal(err)
		}
		stopsFirst := c.s.services[id].Spec.Update.Order == spec.StopFirst
		c.watch(func() {
			if n := len(c.live(id)); n < replicas && !stopsFirst {
				t.Fatalf("%d of %d replicas run\n%s", n, replicas, c.dump())
			}
		})
		c.wantVersions(id, map[string]int{latest: replicas})
		c.checkReplay(len(c.log) / 2)
	})
}
