package state

import (
	"slices"
	"testing"
	"time"

	"github.com/shoalnet/shoal/spec"
)

// respec changes a service's spec.
func (c *cluster) respec(name string, change func(*spec.ServiceSpec)) spec.Service {
	c.Helper()
	sp := c.s.services[c.s.svcNames[name]].Spec.Clone()
	change(&sp)
	return *c.must(Command{UpdateService: &UpdateService{Ref: name, Spec: &sp}}).Service
}

func (c *cluster) liveIDs(name string) (ids []string) {
	for _, t := range c.live(c.s.svcNames[name]) {
		ids = append(ids, t.ID)
	}
	return ids
}

func (c *cluster) secret(name, data string) spec.Blob {
	c.Helper()
	return *c.must(Command{CreateBlob: &CreateBlob{Blob: spec.Blob{ID: c.id("blob"), Kind: spec.KindSecret, Name: name, Data: []byte(data)}}}).Blob
}

// richService runs a service that has two entries in each list.
func richService(t *testing.T, level int) *cluster {
	c := newCluster(t)
	c.joinAll(2)
	c.containersOn()
	c.level = level
	c.secret("a", "1")
	c.secret("b", "2")
	sp := svcSpec("web", 2)
	sp.Task.Container = spec.Container{Image: "web@sha256:" + "0123456789abcdef0123456789abcdef", RegistryAuth: "old", CapAdd: []string{"NET_ADMIN", "SYS_TIME"},
		Ulimits: []string{"nofile=5", "core=0"}, Groups: []string{"1", "2"}, Devices: []string{"/dev/b", "/dev/a"},
		Mounts: []spec.Mount{{Type: spec.MountTmpfs, Target: "/b"}, {Type: spec.MountBind, Source: "/x", Target: "/a", ReadOnly: true}}}
	sp.Task.Env, sp.Task.ExtraHosts = []string{"B=1", "A=1", "A=2"}, []string{"b:10.0.0.1", "a:10.0.0.2"}
	sp.Task.Secrets, sp.Task.DNSSearch = []spec.BlobRef{{Name: "b"}, {Name: "a"}}, []string{"b.test", "a.test"}
	c.service(sp)
	c.settle()
	return c
}

func TestOnlyNoticeableChangesReplaceTasks(t *testing.T) {
	type task = *spec.TaskSpec
	for name, k := range map[string]struct {
		change   func(task)
		replaces bool
	}{
		"login":             {func(t task) { t.RegistryAuth = "new" }, false},
		"pull policy":       {func(t task) { t.Pull = spec.PullAlways }, false},
		"order of mounts":   {func(t task) { slices.Reverse(t.Mounts) }, false},
		"slash of a target": {func(t task) { t.Mounts[0].Target = "/b/" }, false},
		"order of secrets":  {func(t task) { slices.Reverse(t.Secrets) }, false},
		"default target":    {func(t task) { t.Secrets[0].Target, t.Secrets[0].UID, t.Secrets[0].Mode = "/run/secrets/b", "0", 0o444 }, false},
		"capabilities":      {func(t task) { t.CapAdd = []string{"CAP_SYS_TIME", "net_admin"} }, false},
		"order of the rest": {func(t task) {
			for _, list := range [][]string{t.Ulimits, t.Groups, t.Devices, t.ExtraHosts} {
				slices.Reverse(list)
			}
		}, false},
		"order of variables": {func(t task) { t.Env = []string{"A=1", "A=2", "B=1"} }, false},
		"default grace":      {func(t task) { t.StopGrace = 10 * time.Second }, false},
		"image's full name":  {func(t task) { t.Image = "docker.io/library/web:latest" + t.Image[3:] }, false},
		"the value that won": {func(t task) { t.Env = []string{"B=1", "A=2", "A=1"} }, true},
		"order of domains":   {func(t task) { slices.Reverse(t.DNSSearch) }, true},
		"writable mount":     {func(t task) { t.Mounts[1].ReadOnly = false }, true},
		"mode of a secret":   {func(t task) { t.Secrets[0].Mode = 0o400 }, true},
		"swapped secrets":    {func(t task) { t.Secrets[0].Target, t.Secrets[1].Target = "a", "b" }, true},
		"digest":             {func(t task) { t.Image += "00" }, true},
	} {
		c := richService(t, Level)
		before := c.liveIDs("web")
		c.respec("web", func(sp *spec.ServiceSpec) { k.change(&sp.Task) })
		c.settle()
		if got := !slices.Equal(before, c.liveIDs("web")); got != k.replaces {
			t.Errorf("%s: tasks replaced: %t, want %t", name, got, k.replaces)
		}
	}
}

// TestNewLogin: the tasks that stay, and the spec to roll back to, get the new login.
func TestNewLogin(t *testing.T) {
	c := richService(t, Level)
	c.respec("web", func(sp *spec.ServiceSpec) { sp.Task.Env = []string{"VERSION=2"} })
	c.settle()
	v := c.respec("web", func(sp *spec.ServiceSpec) { sp.Task.RegistryAuth = "new" })
	for _, task := range c.live(c.s.svcNames["web"]) {
		if task.Spec.RegistryAuth != "new" {
			t.Errorf("task %s pulls with %q", task.Name, task.Spec.RegistryAuth)
		}
	}
	if p := v.Previous.Task; p.RegistryAuth != "new" || p.Env[0] != "B=1" {
		t.Errorf("a rollback would have login %q and %v", p.RegistryAuth, p.Env)
	}
	c.checkReplay(len(c.log) - 1)
}

// TestNewLoginAfterFailedPulls: replicas that were given up before they ever started get another try.
func TestNewLoginAfterFailedPulls(t *testing.T) {
	c := newCluster(t)
	c.joinAll(1)
	c.containersOn()
	sp := svcSpec("web", 1)
	sp.Task.Image, sp.Task.RegistryAuth, sp.RestartCondition = "web:1", "wrong", spec.RestartNone
	c.service(sp)
	c.plan()
	first := c.s.Tasks(TaskFilter{})[0]
	c.must(Command{ReportTasks: &ReportTasks{Node: first.Node, Now: c.now, Tasks: map[string]spec.TaskStatus{first.ID: {State: spec.TaskFailed, Released: true}}}})
	c.respec("web", func(sp *spec.ServiceSpec) { sp.Task.RegistryAuth = "right" })
	c.settle()
	if live := c.live(c.s.svcNames["web"]); len(live) != 1 || live[0].Spec.RegistryAuth != "right" {
		t.Errorf("no new task with the new login:\n%s", c.dump())
	}
}

// TestResumeKeepsPrevious: repeating a failed update doesn't lose the spec to roll back to.
func TestResumeKeepsPrevious(t *testing.T) {
	c := richService(t, Level)
	c.respec("web", func(sp *spec.ServiceSpec) { sp.Task.Env, sp.Constraints = nil, []string{"node.labels.none==1"} })
	c.settle()
	if v, _ := c.s.Service("web"); !v.Update.Paused() {
		t.Fatalf("the update is %+v", v.Update)
	}
	v := c.respec("web", func(*spec.ServiceSpec) {})
	if !v.Update.Active() || len(v.Previous.Constraints) > 0 {
		t.Errorf("the update is %+v, and the previous spec has %v", v.Update, v.Previous.Constraints)
	}
}
