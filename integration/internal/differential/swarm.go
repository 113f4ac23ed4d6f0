package differential

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/shoalnet/shoal/internal/base/sleep"
)

// A moment is a change of a service or its node, and the states that its tasks then stay in for a while.
type moment struct {
	name string
	// The change has one of these: a part of the service's spec, or of the node's.
	service, node string
	// tasks matches "DESIRED/STATE" of each task, oldest first, with a blank after each. update is the update's state.
	tasks, update string
}

// A Life is what happens to one service.
type Life struct {
	Name    string
	moments []moment
}

// Alone reports whether a life changes the node, and so can't go on beside others.
func (l Life) Alone() bool {
	return slices.ContainsFunc(l.moments, func(m moment) bool { return m.node != "" })
}

// swarmImage is [Image] in a registry that refuses at once, because a swarm tries a pull for each task.
const swarmImage = "127.0.0.1:1/same"

// service returns a spec that runs a script. The script ends at a signal only if it says so.
func service(script, more string) string {
	return fmt.Sprintf(`{"Labels":{"tier":"a"},"Mode":{"Replicated":{"Replicas":1}},"UpdateConfig":{"Parallelism":1,`+
		`"Monitor":1000000000,"FailureAction":"pause","Order":"stop-first"},"TaskTemplate":{"ContainerSpec":{"Image":%q,`+
		`"Command":["sh","-c",%q]}}}`, swarmImage+":1", script) + "\n" + more
}

const (
	idles = "trap 'exit 0' TERM; busybox sleep 999 & wait"
	up    = "running/running "
	over  = "shutdown/shutdown "
	// Restart policies that let a state last.
	waitsLong = `{"TaskTemplate":{"RestartPolicy":{"Condition":"any","Delay":30000000000}}}`
	never     = `{"TaskTemplate":{"RestartPolicy":{"Condition":"none"}}}`
)

// Lives lead services through all states of their tasks. Both servers must be the only manager of a swarm.
var Lives = []Life{
	{"scaled and updated", []moment{
		{name: "running", service: service(idles, ""), tasks: up},
		{name: "scaled", service: `{"Mode":{"Replicated":{"Replicas":2}}}`, tasks: up + up},
		{name: "updated", service: `{"TaskTemplate":{"ForceUpdate":1},"UpdateConfig":{"Parallelism":2}}`,
			tasks: over + over + up + up, update: "completed"},
	}},
	{"slow to stop", []moment{
		{name: "running", tasks: up,
			service: service("busybox sleep 999 & wait; busybox sleep 999", `{"TaskTemplate":{"ContainerSpec":{"StopSignal":"WINCH",`+
				`"StopGracePeriod":20000000000}}}`)},
		{name: "stopping", service: `{"TaskTemplate":{"ForceUpdate":1}}`,
			tasks: "shutdown/running ready/\\w+ ", update: "updating"},
	}},
	{"never healthy", []moment{{name: "starting", tasks: "running/starting ",
		service: service(idles, `{"TaskTemplate":{"ContainerSpec":{"Healthcheck":{"Test":["CMD","busybox","false"],`+
			`"StartPeriod":600000000000}}}}`)}}},
	{"without a node", []moment{
		{name: "pending", tasks: "running/pending ",
			service: service(idles, `{"TaskTemplate":{"Placement":{"Constraints":["node.labels.disk==ssd"]}}}`)},
		// The drain comes first, because Shoal would keep a replica that no other node takes.
		{name: "drained", node: `{"Availability":"drain"}`, tasks: "running/pending "},
		{name: "labeled", node: `{"Labels":{"disk":"ssd"}}`, tasks: "running/pending "},
		{name: "active", node: `{"Availability":"active"}`, tasks: up},
	}},
	{"failing", []moment{{name: "failed", service: service("exit 3", never), tasks: "shutdown/failed "}}},
	{"restarted", []moment{{name: "delayed", service: service("exit 3", waitsLong), tasks: "shutdown/failed ready/\\w+ "}}},
	{"completing", []moment{{name: "complete", service: service("exit 0", never), tasks: "shutdown/complete "}}},
	{"without its image", []moment{{name: "rejected", tasks: "shutdown/rejected ",
		service: service(idles, never+"\n"+`{"TaskTemplate":{"ContainerSpec":{"Image":"127.0.0.1:1/none:1"}}}`)}}},
	{"with a port of its node", []moment{{name: "running", tasks: up,
		service: service(idles, `{"EndpointSpec":{"Ports":[{"Name":"web","TargetPort":80,"PublishedPort":18093,"PublishMode":"host"}]}}`)}}},
	{"on the host", []moment{
		{name: "running", service: service(idles, ""), tasks: up},
		{name: "moved", service: `{"TaskTemplate":{"Networks":[{"Target":"host"}]}}`, tasks: over + up, update: "completed"},
	}},
}

// Live takes both servers through a life, and removes its service. It returns the differences beyond the
// [AcceptedOfSwarms], with the moment's name before each key.
func (p Pair) Live(ctx context.Context, l Life) (found []Difference, err error) {
	sides := [2]*run{newRun(ctx, p.Reference), newRun(ctx, p.Tested)}
	for _, r := range sides {
		r.service, r.alone = strings.ReplaceAll(l.Name, " ", "-"), l.Alone()
		r.ask("POST /images/%s/tag?repo=%s&tag=1", Image, swarmImage)
	}
	defer func() { err = errors.Join(err, both(sides, (*run).removeService)) }()
	for i := range len(l.moments) + 1 {
		name, step := "events", (*run).swarmEvents
		if i < len(l.moments) {
			name, step = l.moments[i].name, func(r *run) { r.reach(l.moments[i]) }
		}
		if err := both(sides, step); err != nil {
			return found, fmt.Errorf("%s: %w", name, err)
		}
		for _, d := range compare(i, sides[0].seen, sides[1].seen, AcceptedOfSwarms) {
			d.Key = name + ": " + d.Key
			found = append(found, d)
		}
	}
	return found, nil
}

// change posts an object's spec with some parts, which are lines of JSON.
func (r *run) change(path string, object any, parts string) {
	spec := at(object, "Spec")
	for line := range strings.Lines(parts) {
		spec = merge(spec, decode([]byte(line)))
	}
	q := requestOf("POST " + path + "/create")
	if id := text(object, "ID"); id != "" {
		q = requestOf(fmt.Sprintf("POST %s/%s/update?version=%v", path, id, at(object, "Version", "Index")))
	}
	q.body = spec
	if a := r.send(q); !a.ok() {
		r.err = cmp.Or(r.err, fmt.Errorf("%s: status %d: %s", q.path, a.status, a.bytes))
	}
}

func (r *run) node() any {
	if all := items(r.ask("GET /nodes").json); len(all) == 1 {
		return all[0]
	}
	r.err = cmp.Or(r.err, errors.New("want a swarm of one node"))
	return nil
}

// tasks returns the service's tasks, oldest first, and their states as in a moment.
func (r *run) tasks() (tasks []any, states string) {
	tasks = items(r.send(requestOf("GET /tasks", filter("service", r.service))).json)
	created := func(t any) time.Time { when, _ := time.Parse(time.RFC3339Nano, text(t, "CreatedAt")); return when }
	slices.SortStableFunc(tasks, func(a, b any) int {
		return cmp.Or(-cmp.Compare(ended(a), ended(b)), cmp.Compare(fmt.Sprint(at(a, "Slot")), fmt.Sprint(at(b, "Slot"))),
			created(a).Compare(created(b)))
	})
	for _, t := range tasks {
		states += text(t, "DesiredState") + "/" + text(t, "Status", "State") + " "
	}
	return tasks, states
}

func ended(task any) int {
	if text(task, "DesiredState") == "shutdown" {
		return 1
	}
	return 0
}

// reach makes the change of a moment, waits for its states, and notes the service, its tasks and the node.
func (r *run) reach(m moment) {
	if m.node != "" {
		r.change("/nodes", r.node(), m.node)
	} else {
		r.change("/services", r.ask("GET /services/%s", r.service).json, fmt.Sprintf("{\"Name\":%q}\n%s", r.service, m.service))
	}
	want := regexp.MustCompile("^" + m.tasks + "$")
	var seen []string
	for end := time.Now().Add(restTime); r.err == nil; sleep.For(r.ctx, 50*time.Millisecond) {
		tasks, states := r.tasks()
		v := r.ask("GET /services/%s", r.service).json
		update := text(v, "UpdateStatus", "State")
		// A task that starts has its process a moment later.
		begun := !strings.Contains(states, "starting") ||
			at(r.ask("GET /containers/%s/json", text(tasks[0], "Status", "ContainerStatus", "ContainerID")).json, "State", "Running") == true
		if want.MatchString(states) && update == m.update && begun {
			r.noteSwarm(v, tasks)
			return
		}
		if seen = slices.Compact(append(seen, states+update)); time.Now().After(end) {
			r.err = fmt.Errorf("the tasks and the update were %q, want %q", seen, m.tasks+m.update)
		}
	}
}

func (r *run) noteSwarm(service any, tasks []any) {
	node := r.node()
	r.learn("node", text(node, "ID"))
	r.learn("service", text(service, "ID"))
	r.ids[text(r.ask("GET /networks/host?scope=swarm").json, "Id")] = "host"
	if r.note("service", service); r.alone {
		r.note("node", node)
	}
	for i, t := range tasks {
		key := "task." + strconv.Itoa(i)
		r.learn("task", text(t, "ID"))
		status, _ := at(t, "Status", "ContainerStatus").(map[string]any)
		if text(t, "DesiredState") == "ready" { // see AcceptedOfSwarms
			id := text(status, "ContainerID")
			r.seen[key+".ready"] = fmt.Sprint(text(t, "Status", "Err"), id == "" || r.ask("GET /containers/%s/json", id).ok())
			continue
		}
		r.seen[key+".Status.ContainerStatus.there"] = strconv.FormatBool(status != nil)
		if id := text(status, "ContainerID"); id != "" {
			status["ContainerID"] = "set"
			r.seen[key+".container"] = text(r.ask("GET /containers/%s/json", id).json, "State", "Status")
		}
		if ports, ok := at(t, "Status", "PortStatus").(map[string]any); ok { // Docker repeats each for IPv6
			ports["Ports"] = slices.CompactFunc(items(ports, "Ports"), func(a, b any) bool { return compact(a) == compact(b) })
		}
		r.note(key, t)
		// As 'docker inspect' does.
		found := r.ask("GET /containers/%s/json", text(t, "ID"))
		if !found.ok() {
			found = r.ask("GET /tasks/%s", text(t, "ID"))
		}
		for _, field := range []string{"ID", "NodeID", "ServiceID", "Slot", "DesiredState"} {
			r.note(key+".inspected."+field, at(found.json, field))
		}
		r.note(key+".inspected.State", at(found.json, "Status", "State"))
	}
}

// swarmEvents removes the service. It notes its events and those of the node, in their order for each kind.
func (r *run) swarmEvents() {
	r.removeService()
	for end := time.Now().Add(restTime); r.err == nil && time.Now().Before(end); sleep.For(r.ctx, 50*time.Millisecond) {
		clear(r.seen)
		if r.noteSwarmEvents(); strings.HasSuffix(r.seen["events.service"], "remove() ") { // a swarm adds it a moment later
			return
		}
	}
}

func (r *run) noteSwarmEvents() {
	for line := range bytes.Lines(r.eventsOf("swarm")) {
		e := decode(line)
		attrs, _ := at(e, "Actor", "Attributes").(map[string]any)
		var words []string
		for _, key := range slices.Sorted(maps.Keys(attrs)) {
			if strings.HasSuffix(key, ".old") || strings.HasSuffix(key, ".new") {
				words = append(words, key+"="+text(attrs, key))
			}
		}
		kind, action := text(e, "Type"), text(e, "Action")
		if (text(attrs, "name") == r.service || r.alone && kind == "node") && (action != "update" || len(words) > 0) {
			r.seen["events."+kind] += fmt.Sprintf("%s(%s) ", action, strings.Join(words, " "))
		}
	}
}

func (r *run) removeService() { r.ask("DELETE /services/%s", r.service) }

// AcceptedOfSwarms lists the accepted differences of services, tasks and nodes. docs/reference/docker.md shows it.
var AcceptedOfSwarms = []Known{
	{
		What:    "a service without a network is on the network `default`, with a virtual IP; its tasks show that",
		Why:     "it stands in for each node's `bridge`",
		pattern: match(`^service\.Endpoint\.(Spec\.Mode|VirtualIPs\.)|^task\.\d+\.(NetworksAttachments\.|Spec\.Networks\.0\.Target\|\|)`),
	},
	{
		What:    "an image has its digest; a task has a `Name`, and the defaults of `Runtime` and `StopGracePeriod`",
		Why:     "the managers have added them",
		pattern: match(`\.Image\|[^|@]+\|[^|@]+@sha256:|^task\.\d+\.(Name|Spec\.Runtime|Spec\.ContainerSpec\.StopGracePeriod)\|\|`),
	},
	{
		What:    "`Message` of a task, and `Err` of one without a node or an image, have other words",
		Why:     "they say what to do",
		pattern: match(`\.Status\.(Message\||Err\|(|no suitable node[^|]*)\|no node|Err\|No such image[^|]*\|.)`),
	},
	{
		What:    "a task that is `starting` has its `PID`; one that is desired `ready` stays `pending`, without a node or a container",
		Why:     "its node is chosen when its turn has come",
		pattern: match(`\.ContainerStatus\.PID\|\|set$`),
	},
	{
		What:    "a node lists other plugins",
		Why:     "Shoal has other log and network drivers",
		pattern: match(`^node\.Description\.Engine\.Plugins\.`),
	},
}
