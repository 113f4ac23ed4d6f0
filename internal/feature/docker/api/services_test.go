package api

import (
	"fmt"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/moby/moby/api/types/container"
	"github.com/moby/moby/api/types/mount"
	"github.com/moby/moby/api/types/swarm"
	moby "github.com/moby/moby/client"

	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
)

// A service reads as it was posted, with the few values that dockerd adds.
func TestServiceCreate(t *testing.T) {
	n, ctx := newManager(t), t.Context()
	app := n.overlay("app", moby.NetworkCreateOptions{})
	s := replicated("web", 0)
	s.Labels, s.TaskTemplate.Networks = map[string]string{"a": "b"}, []swarm.NetworkAttachmentConfig{{Target: "app"}}
	s.EndpointSpec = &swarm.EndpointSpec{Ports: []swarm.PortConfig{{TargetPort: 80, PublishedPort: 8080}}}
	c := s.TaskTemplate.ContainerSpec
	c.Env, c.OomScoreAdj, c.StopGracePeriod = []string{"A=1"}, 5, new(time.Duration(0))
	c.Ulimits = []*container.Ulimit{{Name: "nofile", Soft: 10, Hard: 20}}
	id := n.create(s)

	c.Image, c.Isolation = "box:1@"+digest, "default"
	s.TaskTemplate.Runtime, s.TaskTemplate.Networks[0].Target = "container", app
	s.EndpointSpec.Mode, s.EndpointSpec.Ports[0].Protocol, s.EndpointSpec.Ports[0].PublishMode = "vip", "tcp", "ingress"
	for _, ref := range []string{id, id[:8], "web"} {
		sameJSON(t, "the spec of "+ref, n.service(ref).Spec, s)
	}
	e := n.service(id).Endpoint
	sameJSON(t, "ports", e.Ports, s.EndpointSpec.Ports)
	if len(e.VirtualIPs) != 1 || e.VirtualIPs[0].NetworkID != app || e.VirtualIPs[0].Addr.Bits() != 24 {
		t.Errorf("virtual IPs: %v", e.VirtualIPs)
	}
	own, err := n.own.Services(ctx, id)
	must(t, err)
	if task := own[0].Spec.Task; task.StopGraceMs != 1 || fmt.Sprint(task.Container.Ulimits) != "[nofile=10:20]" {
		t.Errorf("the managers have %v", task)
	}
	full, err := n.ServiceInspect(ctx, id, moby.ServiceInspectOptions{InsertDefaults: true})
	must(t, err)
	sameJSON(t, "the default update policy", full.Service.Spec.UpdateConfig,
		swarm.UpdateConfig{Parallelism: 1, FailureAction: "pause", Monitor: 5 * time.Second})

	odd := replicated("odd", 0)
	odd.TaskTemplate.ContainerSpec.Image, odd.TaskTemplate.LogDriver = "unknown:1", &swarm.Driver{Name: "gelf"}
	made, err := n.ServiceCreate(ctx, moby.ServiceCreateOptions{Spec: odd})
	if must(t, err); len(made.Warnings) != 2 || !strings.Contains(made.Warnings[0], "log driver gelf") ||
		!strings.Contains(made.Warnings[1], "unknown:1 could not be accessed") {
		t.Errorf("warnings: %q", made.Warnings)
	}

	n.succeeds(http.StatusOK, errOf(n.ServiceRemove(ctx, "web", moby.ServiceRemoveOptions{})))
	n.fails(404, "service "+id+" not found", errOf(n.ServiceInspect(ctx, id, moby.ServiceInspectOptions{})))
	n.fails(404, "service "+id+" not found", errOf(n.ServiceRemove(ctx, id, moby.ServiceRemoveOptions{})))
}

func withMissingSecret(s *swarm.ServiceSpec) {
	file := &swarm.SecretReferenceFileTarget{Name: "a"}
	s.TaskTemplate.ContainerSpec.Secrets = []*swarm.SecretReference{{SecretID: "nosuch", SecretName: "nosuch", File: file}}
}

func TestServiceRefusals(t *testing.T) {
	n, ctx := newManager(t), t.Context()
	n.create(replicated("taken", 0))
	type service = *swarm.ServiceSpec
	for _, c := range []struct {
		change func(service)
		code   int
		text   string
	}{
		{func(s service) { s.Name = "taken" }, 409, "name conflicts with an existing object: service taken already exists"},
		{func(s service) { s.Name = "a b" }, 400, `"a b"`},
		{func(s service) { s.TaskTemplate.ContainerSpec.Image = "" }, 400, "image reference must be provided"},
		{func(s service) { s.Mode.Global = &swarm.GlobalService{} }, 400, "only one service mode"},
		{func(s service) { s.Mode.Replicated.Replicas = new(uint64(1 << 63)) }, 400, "out of range"},
		{func(s service) { s.UpdateConfig = &swarm.UpdateConfig{Delay: -1} }, 400, "update delay -1ns is negative"},
		{func(s service) { s.TaskTemplate.Placement = &swarm.Placement{Constraints: []string{"x"}} }, 400, "constraint"},
		{func(s service) {
			s.EndpointSpec = &swarm.EndpointSpec{Ports: []swarm.PortConfig{{TargetPort: 1 << 16}}}
		}, 400, "use numbers up to 65535"},
		{func(s service) {
			s.TaskTemplate.Networks = []swarm.NetworkAttachmentConfig{{Target: "nosuch"}}
		}, 404, "network nosuch not found"},
		{withMissingSecret, 400, "no such secret"},
		{func(s service) {
			file := &swarm.ConfigReferenceFileTarget{Name: "a"}
			s.TaskTemplate.ContainerSpec.Configs = []*swarm.ConfigReference{{ConfigID: "nosuch", ConfigName: "nosuch", File: file}}
		}, 400, "no such config"},
		{func(s service) { s.TaskTemplate.ContainerSpec.Isolation = "hyperv" }, 501, "isolation hyperv is not supported"},
		{func(s service) {
			s.TaskTemplate.ContainerSpec.Mounts = []mount.Mount{{Type: mount.TypeCluster, Target: "/x"}}
		}, 501, "mounts of type cluster are not supported"},
	} {
		s := replicated("web", 0)
		c.change(&s)
		n.fails(c.code, c.text, errOf(n.ServiceCreate(ctx, moby.ServiceCreateOptions{Spec: s})))
	}
	taken, err := n.ServiceInspect(ctx, "taken", moby.ServiceInspectOptions{})
	must(t, err)
	update := moby.ServiceUpdateOptions{Version: taken.Service.Version, Spec: taken.Service.Spec}
	withMissingSecret(&update.Spec)
	n.fails(400, "no such secret", errOf(n.ServiceUpdate(ctx, "taken", update)))
	if all, err := n.ServiceList(ctx, moby.ServiceListOptions{}); err != nil || len(all.Items) != 1 {
		t.Errorf("services after the refusals: %v, %v", all.Items, err)
	}
}

func TestServiceUpdate(t *testing.T) {
	n, ctx := newManager(t), t.Context()
	_, err := n.own.CreateService(ctx, &shoalv1.ServiceSpec{Name: "web", EndpointMode: "vip", AllowTo: []string{"db"},
		Task: &shoalv1.TaskSpec{Container: &shoalv1.Container{Image: "box:1@" + digest, ShmSize: 1 << 20}}})
	must(t, err)
	update := func(change func(*moby.ServiceUpdateOptions)) error {
		is := n.service("web")
		o := moby.ServiceUpdateOptions{Version: is.Version, Spec: is.Spec}
		change(&o)
		return errOf(n.ServiceUpdate(ctx, "web", o))
	}
	type options = *moby.ServiceUpdateOptions
	first := n.service("web")
	n.succeeds(http.StatusOK, update(func(options) {}))
	same := n.service("web") // as on a swarm, which updaters count on
	sameJSON(t, "after an update without a change", []any{same.Spec, same.PreviousSpec}, []any{first.Spec, first.Spec})
	if same.Version.Index <= first.Version.Index {
		t.Errorf("an update left the version at %d", same.Version.Index)
	}

	n.succeeds(http.StatusOK, update(func(o options) { o.Spec.TaskTemplate.ContainerSpec.Image = "box:2" }))
	var second swarm.Service
	n.await("the update ends, and no longer changes the version", func() error {
		if second = n.service("web"); second.UpdateStatus != nil && second.UpdateStatus.State != "completed" {
			return fmt.Errorf("%+v", second.UpdateStatus)
		}
		return nil
	})
	sameJSON(t, "the image", second.Spec.TaskTemplate.ContainerSpec.Image, "box:2@"+digest)
	sameJSON(t, "the previous spec", second.PreviousSpec, first.Spec)
	own, err := n.own.Services(ctx, "web")
	if must(t, err); len(own[0].Spec.AllowTo) != 1 || own[0].Spec.Task.Container.ShmSize != 1<<20 {
		t.Errorf("the settings that Docker lacks are lost: %v", own[0].Spec)
	}

	n.fails(500, "update out of sequence", update(func(o options) { o.Version = first.Version }))
	n.fails(501, "renaming services is not supported", update(func(o options) { o.Spec.Name = "other" }))
	n.fails(501, "changing the mode", update(func(o options) {
		o.Spec.Mode = swarm.ServiceMode{Global: &swarm.GlobalService{}}
	}))
	n.fails(400, "unrecognized rollback option next", update(func(o options) { o.Rollback = "next" }))
	n.fails(404, "service no-db not found", errOf(n.ServiceUpdate(ctx, "no-db", moby.ServiceUpdateOptions{})))
	sameJSON(t, "after the refusals", n.service("web").Spec, second.Spec)

	n.succeeds(http.StatusOK, update(func(o options) { o.Rollback = "previous" }))
	sameJSON(t, "after a rollback", n.service("web").Spec, first.Spec)
}

func TestServicesAndTheirTasks(t *testing.T) {
	n, ctx := newManager(t), t.Context()
	app := n.overlay("app", moby.NetworkCreateOptions{})
	web, agent, job := replicated("web", 2), replicated("watch", 0), replicated("job", 0)
	web.Labels = map[string]string{"tier": "front"}
	web.TaskTemplate.Networks = []swarm.NetworkAttachmentConfig{{Target: app}}
	agent.Mode, agent.Labels = swarm.ServiceMode{Global: &swarm.GlobalService{}}, map[string]string{"tier": "back"}
	job.Mode = swarm.ServiceMode{ReplicatedJob: &swarm.ReplicatedJob{}}
	id := n.create(web)
	names := map[string]string{id: "web", n.create(agent): "watch", n.create(job): "job"}
	for other := range names {
		if other != id {
			n.running(other, 1)
		}
	}
	task := n.running(id, 2)[0]

	n.lists(func(f moby.Filters) ([]string, error) {
		got, err := n.ServiceList(ctx, moby.ServiceListOptions{Filters: f})
		return namesOf(got.Items, func(s swarm.Service) string { return s.Spec.Name }), err
	}, map[string]string{
		"": "job watch web", "name=w": "watch web", "name=eb": "", "name=web name=job": "job web", "id=" + id[:8]: "web",
		"label=tier": "watch web", "label=tier=back": "watch", "label=tier=back name=web": "", "mode=global": "watch",
		"mode=replicated": "web", "mode=replicated-job": "job", "runtime=plugin": "",
	})
	const all = "job.0 watch.0 web.1 web.2" // the slots of jobs start at 0, and global tasks have none
	n.lists(func(f moby.Filters) ([]string, error) {
		got, err := n.TaskList(ctx, moby.TaskListOptions{Filters: f})
		return namesOf(got.Items, func(t swarm.Task) string { return fmt.Sprint(names[t.ServiceID], ".", t.Slot) }), err
	}, map[string]string{
		"": all, "service=watch": "watch.0", "service=" + id: "web.1 web.2", "name=web.2": "web.2",
		"id=" + task.ID: fmt.Sprint("web.", task.Slot), "label=tier=back": "watch.0", "node=n-1": all,
		"node=n-2": "", "node=" + task.NodeID: all, "desired-state=running": all, "desired-state=shutdown": "",
		"_up-to-date=true": all,
	})
	counted, err := n.ServiceList(ctx, moby.ServiceListOptions{Filters: filter("name=web"), Status: true})
	must(t, err)
	sameJSON(t, "the status", counted.Items[0].ServiceStatus, swarm.ServiceStatus{RunningTasks: 2, DesiredTasks: 2})

	one, err := n.TaskInspect(ctx, task.ID, moby.TaskInspectOptions{})
	must(t, err)
	sameJSON(t, "the task's spec", one.Task.Spec, task.Spec)
	on, vip := one.Task.NetworksAttachments, n.service(id).Endpoint.VirtualIPs[0].Addr
	if len(on) != 1 || on[0].Network.Spec.Name != "app" || !vip.Overlaps(on[0].Addresses[0]) {
		t.Fatalf("the task's networks: %+v", on)
	}
	n.fails(404, "task nosuch not found", errOf(n.TaskInspect(ctx, "nosuch", moby.TaskInspectOptions{})))

	box, err := n.ContainerInspect(ctx, one.Task.Status.ContainerStatus.ContainerID, moby.ContainerInspectOptions{})
	must(t, err)
	if c := box.Container; c.Config.Labels["com.docker.swarm.service.name"] != "web" ||
		c.NetworkSettings.Networks["app"].IPAddress != on[0].Addresses[0].Addr() {
		t.Errorf("the task's container: %s", box.Raw)
	}
	network, err := n.NetworkInspect(ctx, "app", moby.NetworkInspectOptions{})
	must(t, err)
	if all := network.Network.Containers; len(all) != 2 || all[task.ID].IPv4Address != on[0].Addresses[0] {
		t.Errorf("the network's containers: %v", all)
	}
}
