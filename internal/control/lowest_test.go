package control

import (
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/internal/base/levels"
	"github.com/shoalnet/shoal/internal/state"
	"github.com/shoalnet/shoal/internal/testkit/recordings"
	"github.com/shoalnet/shoal/spec"
)

// write puts a command into the log, as the leader of another build would.
func write(t *testing.T, l *simNode, level int, c state.Command) error {
	t.Helper()
	b, err := state.Encode(c.Stamped(level))
	if err != nil {
		t.Fatal(err)
	}
	f := l.mgr.raft.Apply(b, patience)
	if err := f.Error(); err != nil {
		t.Fatal(err)
	}
	result, _ := f.Response().(state.Result)
	return result.Err
}

// olderCluster returns the leader and the other managers of a cluster whose log is that of 1.0.0. Its service web has
// no task yet.
func olderCluster(t *testing.T, patience time.Duration) (l *simNode, others []*simNode) {
	var all []*simNode
	var servers []raft.Server
	for i := range 3 {
		n := newNode(t, fmt.Sprint("node", i+1), spec.RoleManager)
		n.tune.DownRegardless, n.tune.Erase = patience, 20*time.Millisecond
		n.node.Level, n.node.Build = levels.V1_0, "1.0.0"
		n.start()
		all, servers = append(all, n), append(servers, raft.Server{ID: raft.ServerID(n.node.ID), Address: n.mgr.address()})
	}
	if err := all[0].mgr.raft.BootstrapCluster(raft.Configuration{Servers: servers}).Error(); err != nil {
		t.Fatal(err)
	}
	l = leaderAmong(t, all)
	log := []state.Command{{InitCluster: &state.InitCluster{Cluster: testCluster, DefaultNetwork: spec.NewID(), Trust: testTrust, Level: levels.V1_0}}}
	for _, n := range append([]*simNode{l}, without(all, l)...) {
		log = append(log, state.Command{UpsertNode: &state.UpsertNode{Node: n.node}})
	}
	web := spec.ServiceSpec{Name: "web", Replicas: 1, Task: spec.TaskSpec{Command: []string{"true"}}}
	for _, c := range append(log, state.Command{CreateService: &state.CreateService{ID: spec.NewID(), Spec: web}}) {
		if err := write(t, l, levels.V1_0, c); err != nil {
			t.Fatal(err)
		}
	}
	return l, without(all, l)
}

func (n *simNode) taskCount() (count int) {
	n.mgr.fsm.read(func(s *state.State) { count = len(s.Tasks(state.TaskFilter{All: true})) })
	return count
}

// hear is tell for a leader that asks the node to repeat its report.
func hear(t *testing.T, l, n *simNode) {
	t.Helper()
	_, _ = l.mgr.service.Report(testCtx(t), reportAt(n, state.Level))
}

func TestOlderClusterWaitsForItsManagers(t *testing.T) {
	t.Parallel()
	for name, lastStep := range map[string]func(t *testing.T, l, last *simNode){
		"it is upgraded": hear,
		"it is removed": func(t *testing.T, l, last *simNode) {
			if _, err := l.ctl.RemoveNode(testCtx(t), &shoalv1.RemoveNodeRequest{Ref: last.node.ID, Force: true}); err != nil {
				t.Fatal(err)
			}
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			l, others := olderCluster(t, time.Nanosecond)
			hear(t, l, l)
			hear(t, l, others[0])
			if err := tell(t, l, others[1], levels.V1_0); !isRefusal(err, "is too old for this cluster") {
				t.Errorf("the older manager's report: %v", err)
			}
			eventually(t, "a refusal that names only the older manager", func() error {
				_, err := l.ctl.CreateNetwork(testCtx(t), &shoalv1.CreateNetworkRequest{Name: "app"})
				if !isRefusal(err, "older than Shoal 1.1.0, and "+others[1].node.Name+" runs level 24 (1.0.0): upgrade") {
					return fmt.Errorf("got %w", err)
				}
				return nil
			})
			if l.level() != levels.V1_0 || l.taskCount() > 0 {
				t.Fatalf("the leader is at level %d, and has planned %d tasks", l.level(), l.taskCount())
			}

			lastStep(t, l, others[1])
			awaitLevel(t, state.Level, l, others[0])
			eventually(t, "a task of web, and snapshots", func() error {
				if l.taskCount() == 0 {
					return errors.New("no task")
				}
				return errors.Join(hasMigratedSnapshot(l), hasMigratedSnapshot(others[0]))
			})
		})
	}
}

// TestChangeWaitsForTheMigration: a script goes on as soon as it has started the upgraded agents.
func TestChangeWaitsForTheMigration(t *testing.T) {
	t.Parallel()
	l, others := olderCluster(t, time.Hour)
	created := make(chan error, 1)
	go func() { created <- createNetwork(l, "app") }()
	select {
	case err := <-created:
		t.Fatalf("before the managers have reported: %v", err)
	case <-time.After(200 * time.Millisecond):
	}
	for _, n := range append(others, l) {
		hear(t, l, n)
	}
	if err := <-created; err != nil {
		t.Error(err)
	}
}

// hasMigratedSnapshot fails if a manager's next start would replay the log of an older release, and its migration.
func hasMigratedSnapshot(n *simNode) error {
	first, err := n.mgr.store.FirstIndex()
	if err != nil {
		return err
	}
	if newestSnapshot(n.mgr.store.snaps).index == 0 {
		return fmt.Errorf("%s has no snapshot", n.node.Name)
	}
	for l := new(raft.Log); n.mgr.store.GetLog(first, l) == nil; first++ {
		if c, err := state.Decode(l.Data); err == nil && c.RaiseLevel != nil {
			return fmt.Errorf("%s still has the migration in its log, as entry %d", n.node.Name, first)
		}
	}
	return nil
}

// TestOlderNodeIsRefused: its reports and its join get one message, and it counts as down until it is upgraded.
func TestOlderNodeIsRefused(t *testing.T) {
	t.Parallel()
	l := newNode(t, "node1", spec.RoleManager)
	l.tune.DownRegardless = 300 * time.Millisecond
	l.start()
	if _, err := l.mgr.Bootstrap(testCtx(t), testCluster, testTrust); err != nil {
		t.Fatal(err)
	}
	w := newNode(t, "node2", spec.RoleWorker)
	w.start()
	const why = "is too old for this cluster: it runs version v24, and the managers need 1.1.0 or newer: upgrade Shoal there"
	request := w.joinRequest()
	request.Node.Level, request.Node.Build = levels.V1_0, "v24"
	if _, err := w.joiner(l).JoinNode(testCtx(t), request); !isRefusal(err, "node node2 "+why) {
		t.Errorf("its join: %v", err)
	}

	join(t, l, w)
	await := func(level int32, status, message string) {
		t.Helper()
		eventually(t, "node2 is "+status, func() error {
			if err := tell(t, l, w, level); isRefusal(err, "node node2 "+why) != (level < levels.Lowest) {
				return fmt.Errorf("its report: %w", err)
			}
			list, err := l.ctl.ListNodes(testCtx(t), &shoalv1.ListNodesRequest{Refs: []string{"node2"}})
			if err != nil {
				return err
			}
			if n := list.GetNodes()[0]; n.GetStatus() != status || n.GetMessage() != message {
				return fmt.Errorf("it is %s: %s", n.GetStatus(), n.GetMessage())
			}
			return nil
		})
	}
	await(levels.V1_0, spec.NodeDown, "it "+why)
	await(levels.Lowest, spec.NodeReady, "")
}

func TestLogOfNoReleaseIsRefused(t *testing.T) {
	t.Parallel()
	l := newCluster(t, 1)[0]
	err := write(t, l, levels.V1_0+1, state.Command{RemoveNetwork: &state.RemoveNetwork{Ref: "app"}})
	if err == nil || !strings.Contains(err.Error(), "has feature level 25, which belongs to no release: run Shoal 1.1.0") {
		t.Errorf("got %v", err)
	}
	if l.mgr.Stuck() == nil {
		t.Error("the manager goes on after an entry that it may judge otherwise than its writer did")
	}
}

// TestRecordedSnapshotsAreMigrated restores each release's snapshot files. The manager dies once it has stored its
// build, or already raised the level, and its next start ends the migration.
func TestRecordedSnapshotsAreMigrated(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	if _, err := recordings.Files(dir, "node.json"); err != nil {
		t.Fatal(err)
	}
	files, err := filepath.Glob(filepath.Join(dir, "*", "*", "snapshot"))
	if err != nil || len(files) < len(recordings.Releases()) {
		t.Fatalf("found %d snapshots: %v", len(files), err)
	}
	for _, file := range files {
		t.Run(strings.TrimPrefix(filepath.Dir(file), dir+"/"), func(t *testing.T) {
			t.Parallel()
			_, saved, err := ReadSnapshot(readRecorded(t, file))
			if err != nil {
				t.Fatal(err)
			}
			before := objectsOf(saved)
			n := restoredManager(t, saved)
			hear(t, n, n)
			n.stop()

			n.start()
			leaderAmong(t, []*simNode{n})
			hear(t, n, n)
			awaitLevel(t, state.Level, n)
			eventually(t, "the snapshot", func() error { return hasMigratedSnapshot(n) })
			n.stop()

			n.start()
			leaderAmong(t, []*simNode{n})
			n.mgr.fsm.read(func(s *state.State) {
				if after := objectsOf(s); s.Level() != state.Level || !slices.Equal(before, after) {
					t.Errorf("at level %d the cluster has\n%q\nand it had\n%q", s.Level(), after, before)
				}
			})
		})
	}
}

// restoredManager returns the leader of a cluster that was restored on one of its managers.
func restoredManager(t *testing.T, saved *state.State) *simNode {
	was := saved.NodesWhere(func(n *spec.Node) bool { return n.Role == spec.RoleManager })[0]
	n := newNode(t, was.Name, spec.RoleManager)
	n.node.ID, n.tune.Erase = was.ID, 20*time.Millisecond
	n.start() // for its port
	n.stop()
	cfg := ManagerConfig{Node: n.node, DataDir: n.dir, Log: n.log}
	if _, _, err := Restore(cfg, saved); err != nil {
		t.Fatal(err)
	}
	n.start()
	return leaderAmong(t, []*simNode{n})
}

func objectsOf(s *state.State) (out []string) {
	for _, v := range s.Services() {
		out = append(out, fmt.Sprint("service ", v.ID, v.Spec.Name, v.Spec.Replicas, v.VIPs))
	}
	for _, n := range s.Networks() {
		out = append(out, fmt.Sprint("network ", n.ID, n.Name, n.Subnets))
	}
	for _, u := range s.Users() {
		out = append(out, fmt.Sprint("user ", u.ID, u.Name, u.Role))
	}
	return out
}
