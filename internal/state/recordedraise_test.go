package state

import (
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/shoalnet/shoal/internal/base/levels"
	"github.com/shoalnet/shoal/internal/testkit/recordings"
	"github.com/shoalnet/shoal/spec"
)

// TestRecordedUpgrades raises the last state of each recorded log to this build's level. The migrations must keep every
// object, stop no task and move no volume. They must give each manager the same state, which can be restored.
func TestRecordedUpgrades(t *testing.T) {
	eachRecordedLog(t, func(t *testing.T, l recordings.Log) {
		last := l.Entries[len(l.Entries)-1].State
		s := mustRestore(t, last)
		if s.Level() == levels.Current || !s.HasNodes() {
			return
		}
		before, now := inventory(t, s), lastClock(l)
		// Released levels have brought rules of placement, and what these move doesn't count.
		released := mustRestore(t, last)
		if released.Level() < levels.Current-1 {
			raiseRecorded(t, released, levels.Current-1)
		}
		ops, next := Plan(released, now)
		settled := len(ops) == 0 && next == 0

		guarded := s.Level() >= levels.V0_4
		raiseRecorded(t, s, levels.Current)
		if node := s.order[0].ID; !guarded && s.VolumesIndex(node) != s.Index() {
			t.Errorf("node %s isn't told to ask which volumes it must guard", node)
		}
		after := inventory(t, s)
		for _, object := range before {
			if !slices.Contains(after, object) {
				t.Errorf("the upgrade has changed or lost this: %s", object)
			}
		}
		ops, _ = Plan(s, now)
		for _, op := range ops {
			if settled && slices.Contains([]OpKind{OpStop, OpRemove, OpMove, OpCreate}, op.Kind) {
				t.Errorf("nothing was due before the upgrade, and now this is: %v", op)
			}
		}

		other := mustRestore(t, last)
		raiseRecorded(t, other, levels.Current)
		if lines := recordings.Differences(snapshotOf(t, s), snapshotOf(t, other)); lines != nil {
			t.Errorf("the same upgrade has two results:\n%s", strings.Join(lines, "\n"))
		}
		restoreRecorded(t, snapshotOf(t, s))
	})
}

// raiseRecorded upgrades the managers, and raises the level as their leader does.
func raiseRecorded(t *testing.T, s *State, level int) {
	t.Helper()
	for _, n := range s.nodes {
		if n.Role == spec.RoleManager {
			n.Level = level
		}
	}
	raise := Command{RaiseLevel: &RaiseLevel{Level: level}}.Stamped(s.Level())
	if err := s.Apply(s.Index()+1, raise).Err; err != nil {
		t.Fatal(err)
	}
}

// lastClock returns the leader's last time in a log.
func lastClock(l recordings.Log) (now int64) {
	for _, e := range l.Entries {
		c, _ := Decode(e.Command) // TestRecordedLogs reports an error
		if c.Schedule != nil {
			now = c.Schedule.Now
		}
		if c.ReportTasks != nil {
			now = c.ReportTasks.Now
		}
	}
	return now
}

// inventory has a line for each object, with what no migration may change.
func inventory(t *testing.T, s *State) (out []string) {
	add := func(kind string, values ...any) {
		b, err := json.Marshal(values)
		if err != nil {
			t.Fatal(err)
		}
		out = append(out, fmt.Sprintf("%s %s", kind, b))
	}
	for _, n := range s.Networks() {
		add("network", n.ID, n.Name, n.Subnets, n.VNI)
	}
	for _, v := range s.Services() {
		add("service", v.ID, v.Spec.Name, v.Spec.Replicas, v.Spec.Task.Image, v.Spec.Schedule, v.VIPs, v.Ports)
		for _, r := range v.Spec.Routes {
			add("route", v.ID, r.Name(), r.Port)
		}
	}
	for _, task := range s.Tasks(TaskFilter{All: true}) {
		add("task", task.ID, task.Name, task.Node, task.Desired, task.Status.State, task.Attachments)
	}
	for _, n := range s.Nodes() {
		add("node", n.ID, n.Name, n.Role, n.Availability, n.Number, n.Labels)
	}
	for _, b := range s.blobs {
		add(string(b.Kind), b.ID, b.Name, b.Data)
	}
	for _, u := range s.Users() {
		add("user", u.ID, u.Name, u.Role, u.Keys)
	}
	for _, a := range s.addresses {
		add("address", a.ID, a.Name, a.Addrs)
	}
	for name, vol := range s.volumes.byName {
		for node := range vol.copies {
			add("copy of a volume", name, node)
		}
	}
	trust := s.trust.clone()
	if trust != nil && trust.Encryption.Planned { // the recorded nodes have public addresses
		trust.Encryption.Planned, trust.Encryption.AllVersion = false, 0
	}
	add("trust", trust)
	add("certificates", s.certificates.snapshot())
	return out
}
