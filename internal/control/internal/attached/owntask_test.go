package attached

import (
	"slices"
	"strings"
	"testing"

	"github.com/shoalnet/shoal/api"
	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/internal/state"
	"github.com/shoalnet/shoal/spec"
)

type creation = *shoalv1.CreateTaskRequest

// container returns a request for a container on the network app, which any node may make.
func container(name string) creation {
	return &shoalv1.CreateTaskRequest{Id: name, Name: name, Spec: api.TaskSpec(program()), Docker: "{}",
		Networks: []*shoalv1.NetworkAttachment{{Network: "app"}}}
}

// changeOwn asks for one of the changes of ChangeOwnTask. It returns the task that a creation has made.
func (c *cluster) changeOwn(want answer, node string, change any) *shoalv1.Task {
	c.t.Helper()
	r := &shoalv1.ChangeOwnTaskRequest{Node: node}
	switch change := change.(type) {
	case creation:
		r.Change = &shoalv1.ChangeOwnTaskRequest_Create{Create: change}
	case *shoalv1.StartTaskRequest:
		r.Change = &shoalv1.ChangeOwnTaskRequest_Start{Start: change}
	case *shoalv1.StopTaskRequest:
		r.Change = &shoalv1.ChangeOwnTaskRequest_Stop{Stop: change}
	case *shoalv1.RenameTaskRequest:
		r.Change = &shoalv1.ChangeOwnTaskRequest_Rename{Rename: change}
	case *shoalv1.UpdateTaskRequest:
		r.Change = &shoalv1.ChangeOwnTaskRequest_Update{Update: change}
	case *shoalv1.ConnectNetworkRequest:
		r.Change = &shoalv1.ChangeOwnTaskRequest_Connect{Connect: change}
	case *shoalv1.DisconnectNetworkRequest:
		r.Change = &shoalv1.ChangeOwnTaskRequest_Disconnect{Disconnect: change}
	}
	return ask(c, want, c.ChangeOwnTask, r).GetTask()
}

func joining(network string, aliases ...string) func(creation) {
	return func(r creation) { r.Networks = []*shoalv1.NetworkAttachment{{Network: network, Aliases: aliases}} }
}

func named(name string) func(creation) { return func(r creation) { r.Name = name } }

func TestCreateOwnTask(t *testing.T) {
	const onlyDocker = "only containers of Docker's API"
	blobs := []*shoalv1.BlobRef{{Name: "key"}}
	each(t, []row[creation]{
		{"on another node", worker, func(r creation) { r.Node = other }, allowed},
		{"without a name", worker, named(""), allowed},
		{"without an image", worker, func(r creation) { r.Spec = &shoalv1.TaskSpec{Command: []string{"x"}} }, invalid(onlyDocker)},
		{"without Docker's settings", worker, func(r creation) { r.Docker = "" }, invalid(onlyDocker)},
		{"without an ID", worker, func(r creation) { r.Id = "" }, invalid(onlyDocker)},
		{"of another program", worker, func(r creation) { r.Spec.Owner = cni("c") }, invalid(onlyDocker)},
		{"with a bad address", worker, func(r creation) { r.Networks[0].Addrs = []string{"ten"} }, invalid("ten")},
		{"with a bad port", worker, func(r creation) { r.Ports = []*shoalv1.Port{{Target: 80, Addr: "ten"}} }, invalid("ten")},
		{"with a secret", worker, func(r creation) { r.Spec.Secrets = blobs }, forbidden("secrets or configs")},
		{"with a config", worker, func(r creation) { r.Spec.Configs = blobs }, forbidden("--node worker")},
		{"with the API", worker, withAPI(spec.APIReadOnly, ""), forbidden("shows the whole cluster")},
		{"with the API's label", worker, withAPI("", spec.APIReadOnly), forbidden("shows the whole cluster")},
		{"with a bad label of the API", worker, withAPI("", "all"), invalid(spec.LabelAPI)},
		{"with a label that declines the API", worker, withAPI("", "none"), allowed},
		{"in the network of its node's task", worker, sharing("here"), allowed},
		{"in the network of another node's task", worker, sharing("there"), missing("task of this node")},

		{"on a closed network", worker, joining("closed"), forbidden("not manually attachable")},
		{"on a closed network", manager, joining("closed"), allowed},
		{"on a closed network, second", worker, func(r creation) {
			r.Networks = append(r.Networks, &shoalv1.NetworkAttachment{Network: idOf("closed")})
		}, forbidden("not manually attachable")},
		{"on a network of Docker's API", worker, joining("posted"), forbidden("not manually attachable")},
		{"on an attachable network of Docker's API", worker, joining("posted-open"), allowed},
		{"on the LAN", worker, joining("lan"), forbidden("is for the LAN")},
		{"on the LAN", manager, joining("lan"), allowed},
		{"on its bridge", worker, joining("mine"), allowed},
		{"on another node's bridge", worker, joining(idOf("theirs")), missing("network")},
		{"on another node's bridge", manager, joining("theirs"), missing("network")},
		{"on the host's network", worker, joining(spec.HostNetwork), allowed},
		{"on no network", worker, joining(spec.NoneNetwork), allowed},
		{"on an unknown network", worker, joining("nosuch"), missing("nosuch")},

		{"named like a service", worker, named("web"), forbidden("service web has the name")},
		{"with a service's alias", worker, joining("app", "www"), forbidden("service web has the name")},
		{"with a service's alias", manager, joining("app", "www"), allowed},
		{"with a task's name as its alias", worker, joining("app", "there"), forbidden("task there has the name")},
		{"named like a host", worker, named("example.com"), forbidden("could hide a host")},
		{"named like a host", manager, named("example.com"), allowed},
		{"with a host's name on its bridge", worker, joining("mine", "example.com"), allowed},
		{"with a host's name on the default network", worker, joining(spec.DefaultNetwork, "example.com"), allowed},
		{"with the most aliases", worker, joining("app", numbered(maxAliases)...), allowed},
		{"with too many aliases", worker, joining("mine", numbered(maxAliases+1)...), invalid("65 aliases")},
	}, func(c *cluster, row row[creation]) {
		runs := func(t *state.CreateTask) { t.Later = false }
		c.addTask("here", worker, runs)
		c.addTask("there", other, runs)
		r := container("c")
		row.change(r)
		made := c.changeOwn(row.want, row.node, r)
		if made == nil {
			return
		}
		if t := c.task(made.GetId()); t.Node != row.node || t.ByWorker != (row.node == worker) || t.Live() || t.ID == r.GetId() || t.Name == "" {
			c.t.Errorf("got %+v, want a named task that waits on the caller's node, with an ID that the caller hasn't chosen", t)
		}
	})
}

func withAPI(field, label string) func(creation) {
	return func(r creation) {
		ts := program()
		ts.API, ts.Labels = field, map[string]string{spec.LabelAPI: label}
		r.Spec = api.TaskSpec(ts)
	}
}

func sharing(task string) func(creation) {
	return func(r creation) { r.Spec.NetworkOf, r.Networks = idOf(task), nil }
}

func TestRepeatedCreationMakesOneTask(t *testing.T) {
	inCluster(t, func(c *cluster) {
		first := c.changeOwn(allowed, worker, container("c")).GetId()
		if again := c.changeOwn(allowed, worker, container("c")).GetId(); again != first {
			c.t.Errorf("the second call returned task %s, want %s", again, first)
		}
		if theirs := c.changeOwn(allowed, other, container("c")).GetId(); theirs == first {
			c.t.Error("another node has got the task by asking for the same ID")
		}
		r := container("c")
		r.Id = "second"
		c.changeOwn(taken("name c is taken"), worker, r)
	})
}

func TestLimitsOfOwnTasks(t *testing.T) {
	large := strings.Repeat("x", spec.MaxDocker)
	for name, limit := range map[string]struct {
		most   int
		docker string
	}{"count": {maxOwnTasks, "{}"}, "bytes": {maxOwnBytes/spec.MaxDocker - 1, large[:len(large)-100]}} {
		t.Run(name, func(t *testing.T) {
			inCluster(t, func(c *cluster) {
				c.addTask("of-a-manager", worker, func(t *state.CreateTask) { t.Docker = large })
				for _, name := range numbered(limit.most - 1) {
					c.addTask(name, worker, func(t *state.CreateTask) { t.ByWorker, t.Docker, t.Networks = true, limit.docker, on(spec.NoneNetwork) })
				}
				create := func(want answer, node, name string) {
					r := container(name)
					r.Docker = limit.docker
					c.changeOwn(want, node, r)
				}
				create(allowed, worker, "last")
				create(exhausted("a worker can have 1000 containers, with 16 MiB"), worker, "more")
				create(allowed, worker, "last") // a repeated call
				create(allowed, other, "more")
			})
		})
	}
}

func TestStartOwnTask(t *testing.T) {
	type made = *state.CreateTask
	secret := func(t made) { t.Spec.Secrets = key }
	closed := func(t made) { t.Networks = append(t.Networks, on("closed")...) }
	each(t, []row[made]{
		{"a plain task", worker, nil, allowed},
		{"with a secret", worker, secret, forbidden("secrets or configs")},
		{"with a secret", manager, secret, allowed},
		{"with a config", worker, func(t made) { t.Spec.Configs = key }, forbidden("secrets or configs")},
		{"on a closed network", worker, closed, forbidden("not manually attachable")},
		{"on a network of a stack file", worker, func(t made) { t.Networks = on("posted") }, forbidden("not manually attachable")},
		{"with the read-only socket", worker, func(t made) { t.Spec.API = spec.APIReadOnly }, forbidden("shows the whole cluster")},
		{"with the name of a host", worker, func(t made) { t.Name = "pay.example.test" }, forbidden("could hide a host")},
		{"on a closed network", manager, closed, allowed},
		{"that runs with both already", worker, func(t made) { secret(t); closed(t); t.Later = false }, allowed},
	}, func(c *cluster, row row[made]) {
		id := c.addTask("job", row.node, row.change)
		c.changeOwn(row.want, row.node, &shoalv1.StartTaskRequest{Ref: id, Run: 1, Restart: true})
		if t := c.task(id); (t.Live() && t.Run == 1) != (row.want == allowed) {
			c.t.Errorf("the task is %s in run %d", t.Desired, t.Run)
		}
	})
}

// ownChanges are the changes of a container on the network app, each with its effect.
var ownChanges = map[string]struct {
	request    func(ref string) any
	done       func(spec.Task) bool
	onlyDocker bool // the task must have been created at Docker's socket
}{
	"start": {func(ref string) any { return &shoalv1.StartTaskRequest{Ref: ref, Run: 1, Restart: true} },
		func(t spec.Task) bool { return t.Run == 1 }, false},
	"stop": {func(ref string) any { return &shoalv1.StopTaskRequest{Ref: ref} },
		func(t spec.Task) bool { return !t.Live() }, false},
	"rename": {func(ref string) any { return &shoalv1.RenameTaskRequest{Ref: ref, Name: "new"} },
		func(t spec.Task) bool { return t.Name == "new" }, true},
	"update": {func(ref string) any { return &shoalv1.UpdateTaskRequest{Ref: ref, Docker: "[]"} },
		func(t spec.Task) bool { return t.Docker == "[]" }, true},
	"connect": {func(ref string) any { return &shoalv1.ConnectNetworkRequest{Target: ref, Network: "mine"} },
		func(t spec.Task) bool { return isOn(t, idOf("mine")) }, true},
	"disconnect": {func(ref string) any { return &shoalv1.DisconnectNetworkRequest{Target: ref, Network: "app"} },
		func(t spec.Task) bool { return !isOn(t, idOf("app")) }, true},
}

func isOn(t spec.Task, network string) bool {
	return slices.ContainsFunc(t.Attachments, func(a spec.Attachment) bool { return a.Network == network && a.Leaving == 0 })
}

func TestNodeChangesOnlyItsOwnTasks(t *testing.T) {
	for name, change := range ownChanges {
		t.Run(name, func(t *testing.T) {
			inCluster(t, func(c *cluster) {
				id := c.addTask("c", worker, func(t *state.CreateTask) { t.Docker, t.Later = "{}", false })
				for _, node := range []string{other, manager} {
					c.changeOwn(missing("task of this node"), node, change.request(id))
				}
				for _, ref := range []string{"c", id[:6], idOf("service web")} {
					c.changeOwn(missing("task of this node"), worker, change.request(ref))
				}
				c.changeOwn(allowed, worker, change.request(id))
				if !change.done(c.task(id)) {
					c.t.Errorf("the change had no effect: %+v", c.task(id))
				}

				want := allowed
				if change.onlyDocker {
					want = forbidden("wasn't created at Docker's socket")
				}
				c.changeOwn(want, worker, change.request(c.addTask("job", worker, func(t *state.CreateTask) { t.Later = false })))
			})
		})
	}
}

func TestChangesGainNoNameAndNoNetwork(t *testing.T) {
	inCluster(t, func(c *cluster) {
		r := container("c")
		joining("mine")(r)
		id := c.changeOwn(allowed, worker, r).GetId()
		connect := func(want answer, network string, aliases ...string) {
			c.t.Helper()
			c.changeOwn(want, worker, &shoalv1.ConnectNetworkRequest{Target: id, Network: network, Aliases: aliases})
		}
		rename := func(want answer, name string) {
			c.t.Helper()
			c.changeOwn(want, worker, &shoalv1.RenameTaskRequest{Ref: id, Name: name})
		}
		connect(forbidden("not manually attachable"), "closed")
		connect(forbidden("is for the LAN"), "lan")
		connect(missing("network"), "theirs")
		connect(forbidden("service web has the name"), "app", "www")
		rename(allowed, "example.com") // only its node answers the name
		connect(forbidden("could hide a host"), "app")
		rename(allowed, "c")
		connect(allowed, "app", "api")
		connect(allowed, spec.DefaultNetwork, "example.com")
		rename(forbidden("could hide a host"), "example.com")
		rename(forbidden("service web has the name"), "www")

		c.changeOwn(forbidden("a worker can't change it"), worker, &shoalv1.UpdateTaskRequest{Ref: id, Attached: &shoalv1.Attached{Id: "c"}})
		c.changeOwn(invalid("has no change"), worker, nil)
	})
}
