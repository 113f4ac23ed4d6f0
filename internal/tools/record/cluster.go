package main

import (
	"cmp"
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/shoalnet/shoal/internal/testkit/recordings"
	"github.com/shoalnet/shoal/spec"
)

// firstClock is the time at which a story begins, in Unix milliseconds.
const firstClock = 1_800_000_000_000

// cluster plays the leader and the nodes of a story. A release's player plans and applies the commands.
type cluster struct {
	recorded *release
	older    []*release
	leader   *release
	log      recordings.Log
	now      int64
	state    clusterState
}

// clusterState is what a story needs of a snapshot.
type clusterState struct {
	Nodes    []spec.Node
	Tasks    []struct{ Task spec.Task }
	Services []struct {
		Removed bool
		Service struct{ Spec object }
	}
}

// object is a part of a command. It isn't typed, because each release has other fields.
type object = map[string]any

// merge returns base with the values of changes. Objects that both have are merged, too.
func merge(base, changes object) object {
	out := maps.Clone(base)
	for key, value := range changes {
		was, wasObject := out[key].(object)
		is, isObject := value.(object)
		if wasObject && isObject {
			value = merge(was, is)
		}
		out[key] = value
	}
	return out
}

func encode(v any) []byte {
	b, err := json.Marshal(v)
	if err != nil {
		panic(err) // all values come from JSON, or from stories.txt
	}
	return b
}

func (c *cluster) newID() string { return fmt.Sprintf("id%010d", len(c.log.Entries)) }

func nodeID(name string) string { return "id-of-" + name }

// release returns an older release, or for "" the recorded one.
func (c *cluster) release(version string) (*release, error) {
	if version == "" {
		return c.recorded, nil
	}
	if r := find(c.older, version); r != nil {
		return r, nil
	}
	return nil, fmt.Errorf("%w: %s is not older", errUnfit, version)
}

func (c *cluster) propose(kind string, fields object) error {
	return c.apply(encode(object{kind: fields}))
}

func (c *cluster) apply(command []byte) error {
	index := uint64(len(c.log.Entries) + 1)
	a, err := c.leader.player.ask(request{Index: index, Command: command, Propose: true})
	if err != nil {
		return err
	}
	if a.Unfit != "" {
		return fmt.Errorf("%w: %s", errUnfit, a.Unfit)
	}
	c.log.Entries = append(c.log.Entries, a.entry(index))
	c.now += 10
	c.state = clusterState{}
	return json.Unmarshal(a.State, &c.state)
}

// lead makes a release the leader, which replays the log first.
func (c *cluster) lead(version string) (err error) {
	c.leader, err = c.release(version)
	if err != nil {
		return err
	}
	_, err = c.leader.player.replay(c.log)
	return err
}

// create makes a cluster of the manager n1 and the workers n2 and n3.
func (c *cluster) create(version string, fields object) error {
	if err := c.lead(version); err != nil {
		return err
	}
	settings := merge(object{"id": "cluster", "created": c.now}, fields)
	trust := object{
		"roots":  []object{{"cert": []byte("cert"), "key": []byte("key"), "digest": "digest"}},
		"tokens": object{spec.RoleManager: object{"secret": "m"}, spec.RoleWorker: object{"secret": "w"}},
		"gossip": []object{{"generation": 1, "key": make([]byte, 32), "primary": true}},
	}
	first := object{"cluster": settings, "default_network": c.newID(), "trust": trust, "level": c.leader.level}
	return cmp.Or(c.propose("init_cluster", first),
		c.upsert("n1", version, object{"role": spec.RoleManager}), c.upsert("n2", version, nil), c.upsert("n3", version, nil))
}

// upgrade gives the manager a newer release, which raises the level.
func (c *cluster) upgrade(version string) error {
	if err := c.lead(version); err != nil {
		return err
	}
	return cmp.Or(c.upsert("n1", version, nil), c.propose("raise_level", object{"level": c.leader.level}))
}

// upsert has a node join, return, or tell of its new release.
func (c *cluster) upsert(name, version string, fields object) error {
	r, err := c.release(version)
	if err != nil {
		return err
	}
	node := object{"id": nodeID(name), "name": name, "addr": "192.0.2." + strings.TrimPrefix(name, "n"),
		"control_port": 7373, "gossip_port": 7946, "containers": true, "level": r.level}
	return c.propose("upsert_node", object{"node": merge(node, fields)})
}

// update changes the spec of a service. The member "command" has further fields of the command.
func (c *cluster) update(name string, fields object) error {
	more, _ := fields["command"].(object)
	delete(fields, "command")
	for _, s := range c.state.Services {
		if !s.Removed && s.Service.Spec["name"] == name {
			command := object{"ref": name, "now": c.now, "spec": merge(s.Service.Spec, fields)}
			return c.propose("update_service", merge(command, more))
		}
	}
	return fmt.Errorf("there is no service %s", name)
}

// plan applies one plan of the leader. next is the time of the following one, or 0.
func (c *cluster) plan() (planned bool, next int64, err error) {
	a, err := c.leader.player.ask(request{Plan: c.now})
	if err != nil || a.Command == nil {
		return false, a.Next, err
	}
	return true, a.Next, c.apply(a.Command)
}

// settle lets the leader plan and the ready nodes obey, until nothing is due within a minute.
func (c *cluster) settle() error {
	const maxRounds, horizon = 100, 60_000
	for range maxRounds {
		entries := len(c.log.Entries)
		_, next, err := c.plan()
		if err != nil {
			return err
		}
		for _, n := range slices.Clone(c.state.Nodes) {
			if err := c.obey(n); err != nil {
				return err
			}
		}
		switch {
		case len(c.log.Entries) > entries:
		case next == 0 || next > c.now+horizon:
			return nil
		default:
			c.now = max(next, c.now+1)
		}
	}
	return fmt.Errorf("the cluster is busy after %d rounds", maxRounds)
}

// obey has a ready node report its tasks as the managers want them.
func (c *cluster) obey(n spec.Node) error {
	reports := map[string]spec.TaskStatus{}
	for _, stored := range c.state.Tasks {
		t := stored.Task
		if status, changed := obedient(t); changed && t.Node == n.ID {
			status.At = c.now
			reports[t.ID] = status
		}
	}
	if len(reports) == 0 || n.Status != spec.NodeReady {
		return nil
	}
	return c.propose("report_tasks", object{"node": n.ID, "now": c.now, "tasks": reports})
}

// obedient returns the status that the managers want for a task, and whether that is news.
func obedient(t spec.Task) (spec.TaskStatus, bool) {
	was := t.Status
	next := spec.TaskStatus{State: spec.TaskRunning, Run: t.Run, Wired: was.Wired}
	for _, a := range t.Attachments {
		next.Wired = max(next.Wired, a.Joined, a.Leaving)
	}
	switch {
	case was.Run < t.Run:
		return next, true
	case was.Released:
		return was, false
	case t.Desired != spec.DesiredRunning || was.State.Ended():
		next.State, next.Released = spec.TaskShutdown, true
	}
	return next, next.State != was.State || next.Released || next.Wired != was.Wired
}

// report sends a status for the tasks that hold their addresses, and whose names begin with a prefix.
func (c *cluster) report(prefix string, status object) error {
	for _, stored := range slices.Clone(c.state.Tasks) {
		t := stored.Task
		if !strings.HasPrefix(t.Name, prefix) || t.Status.Released {
			continue
		}
		tasks := object{t.ID: merge(object{"at": c.now}, status)}
		if err := c.propose("report_tasks", object{"node": t.Node, "now": c.now, "tasks": tasks}); err != nil {
			return err
		}
	}
	return nil
}
