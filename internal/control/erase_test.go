package control

import (
	"bytes"
	"encoding/base64"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/shoalnet/shoal/internal/base/levels"
	"github.com/shoalnet/shoal/internal/state"
	"github.com/shoalnet/shoal/spec"
)

// erasing starts managers at the current level that look for removed secrets all the time.
func erasing(t *testing.T, managers int) []*simNode {
	t.Helper()
	nodes := newCluster(t, managers)
	l := leaderAmong(t, nodes)
	for _, n := range nodes {
		says(t, l, n, levels.Current)
	}
	eventually(t, "the level rises", func() error {
		if got := l.level(); got != levels.Current {
			return fmt.Errorf("level %d", got)
		}
		return nil
	})
	for _, n := range nodes {
		n.stop()
		n.tune.Erase, n.node.Level = 50*time.Millisecond, levels.Current
		n.start()
	}
	return nodes
}

// propose has the leader carry a command out. A retry may be refused because the first try has succeeded.
func propose(t *testing.T, nodes []*simNode, c state.Command) {
	t.Helper()
	eventually(t, "a command", func() error {
		r, err := leaderAmong(t, nodes).mgr.Propose(testCtx(t), c)
		if r.Err != nil {
			return nil
		}
		return err
	})
}

func createSecret(name, value string) state.Command {
	return state.Command{CreateBlob: &state.CreateBlob{Blob: spec.Blob{ID: spec.NewID(), Kind: spec.KindSecret, Name: name, Data: []byte(value)}}}
}

func removeSecret(name string) state.Command {
	return state.Command{RemoveBlob: &state.RemoveBlob{Kind: spec.KindSecret, Ref: name}}
}

// filesWith returns an error that names the managers' files with a value, as it is or in base64.
func filesWith(value string, nodes ...*simNode) error {
	var found []string
	for _, n := range nodes {
		_ = filepath.WalkDir(n.dir, func(path string, _ fs.DirEntry, _ error) error {
			b, _ := os.ReadFile(path) // a directory, or a file that has just gone, has nothing
			if bytes.Contains(b, []byte(value)) || bytes.Contains(b, []byte(base64.StdEncoding.EncodeToString([]byte(value)))) {
				found = append(found, path)
			}
			return nil
		})
	}
	if len(found) > 0 {
		return fmt.Errorf("%s is in %s", value, strings.Join(found, ", "))
	}
	return nil
}

func leaves(t *testing.T, value string, nodes ...*simNode) {
	t.Helper()
	within(t, patience, value+" leaves the files", func() error { return filesWith(value, nodes...) })
}

// restarts wants a manager's store to open again, and to lead to the others' state.
func restarts(t *testing.T, n *simNode, nodes []*simNode) {
	t.Helper()
	n.stop()
	n.start()
	if n.lost != nil {
		t.Fatal(n.lost)
	}
	alike(t, nodes...)
}

func TestRemovedSecretsLeaveAllManagers(t *testing.T) {
	t.Parallel()
	nodes := erasing(t, 3)
	propose(t, nodes, createSecret("a", "first-secret"))
	propose(t, nodes, createSecret("b", "kept-secret"))
	alike(t, nodes...)
	away := without(nodes, leaderAmong(t, nodes))[0]
	rest := without(nodes, away)
	away.compact() // its snapshot has the secret too
	away.stop()

	propose(t, rest, createSecret("b", "refused-secret"))
	leaves(t, "refused-secret", rest...)
	propose(t, rest, removeSecret("a"))
	leaves(t, "first-secret", rest...)
	if filesWith("first-secret", away) == nil {
		t.Fatal("the search doesn't find a secret")
	}
	away.start()
	leaves(t, "first-secret", away)
	propose(t, nodes, createSecret("c", "later-secret"))
	for _, n := range nodes {
		restarts(t, n, nodes)
		if filesWith("kept-secret", n) == nil {
			t.Errorf("%s has lost a secret", n.node.Name)
		}
	}
}

// TestUncommittedSecretsLeave: a leader without a majority has logged more entries than the next leader's snapshot covers.
func TestUncommittedSecretsLeave(t *testing.T) {
	t.Parallel()
	nodes := erasing(t, 3)
	propose(t, nodes, createSecret("a", "first-secret"))
	alike(t, nodes...)
	old := leaderAmong(t, nodes)
	rest := without(nodes, old)
	for _, n := range nodes {
		n.stop()
	}
	db, err := openLog(filepath.Join(RaftDir(old.dir), "log.db"))
	if err != nil {
		t.Fatal(err)
	}
	var last raft.Log
	index, _ := db.LastIndex()
	if err := db.GetLog(index, &last); err != nil {
		t.Fatal(err)
	}
	data, _ := state.Encode(createSecret("x", "uncommitted-secret"))
	for i := range uint64(50) {
		if err := db.StoreLog(&raft.Log{Index: index + 1 + i, Term: last.Term, Type: raft.LogCommand, Data: data}); err != nil {
			t.Fatal(err)
		}
	}
	db.Close()
	for _, n := range rest {
		n.start()
	}
	propose(t, rest, removeSecret("a"))
	leaves(t, "first-secret", rest...)
	old.start()
	propose(t, rest, createSecret("c", "later-secret"))
	alike(t, nodes...)
	leaves(t, "uncommitted-secret", old)
	leaves(t, "first-secret", old)
	restarts(t, old, nodes)
}

// TestErasuresAreRare: only a dropped value costs a snapshot, also after a restart, and many of them share one.
func TestErasuresAreRare(t *testing.T) {
	t.Parallel()
	nodes := erasing(t, 1)
	n := nodes[0]
	snapshot := func() uint64 { return newestSnapshot(n.mgr.store.snaps).index }
	propose(t, nodes, createSecret("a", "first-secret"))
	restarts(t, n, nodes)
	leaderAmong(t, nodes)
	time.Sleep(10 * n.tune.Erase)
	if got := snapshot(); got != 0 {
		t.Errorf("a snapshot at %d, though nothing was removed", got)
	}
	began, snapshots := time.Now(), map[uint64]bool{}
	for i := range 50 {
		propose(t, nodes, createSecret("b", fmt.Sprintf("passing-secret-%d.", i)))
		propose(t, nodes, removeSecret("b"))
		snapshots[snapshot()] = true
	}
	if most := 2 + int(time.Since(began)/(eraseRest*n.tune.Erase)); len(snapshots) > most {
		t.Errorf("%d snapshots in %s", len(snapshots), time.Since(began))
	}
	for i := range 50 {
		leaves(t, fmt.Sprintf("passing-secret-%d.", i), n)
	}
}

// TestStoreWithoutItsOnlySnapshotIsLost: an empty log must not pass for a cluster without objects.
func TestStoreWithoutItsOnlySnapshotIsLost(t *testing.T) {
	t.Parallel()
	nodes := erasing(t, 1)
	n := nodes[0]
	propose(t, nodes, createSecret("a", "first-secret"))
	propose(t, nodes, removeSecret("a"))
	leaves(t, "first-secret", n)
	n.stop()
	if err := os.RemoveAll(filepath.Join(RaftDir(n.dir), "snapshots")); err != nil {
		t.Fatal(err)
	}
	n.start()
	if n.lost == nil {
		t.Error("the manager runs without its state")
	}
}

func TestLiftToFloor(t *testing.T) {
	for _, c := range []struct{ prev, entries, wantPrev, wantEntries, wantCommit uint64 }{
		{0, 0, 0, 0, 99}, {0, 3, 0, 0, 10}, {8, 5, 0, 3, 13}, {10, 0, 0, 0, 10}, {10, 2, 0, 2, 12}, {11, 2, 11, 2, 99},
	} {
		req := &raft.AppendEntriesRequest{PrevLogEntry: c.prev, LeaderCommitIndex: 99}
		for i := range c.entries {
			req.Entries = append(req.Entries, &raft.Log{Index: c.prev + 1 + i})
		}
		liftToFloor(req, 10)
		if req.PrevLogEntry != c.wantPrev || uint64(len(req.Entries)) != c.wantEntries || req.LeaderCommitIndex != c.wantCommit {
			t.Errorf("%+v: %d entries after %d, committed up to %d", c, len(req.Entries), req.PrevLogEntry, req.LeaderCommitIndex)
		}
	}
}

// TestSealedStoreIsErased: the unlock key must not open a removed secret either.
func TestSealedStoreIsErased(t *testing.T) {
	t.Parallel()
	n := currentNode(t, "node1")
	n.seal, n.tune.Erase = NewSealKey(), 50*time.Millisecond
	n.start()
	if _, err := n.mgr.Bootstrap(testCtx(t), testCluster, testTrust); err != nil {
		t.Fatal(err)
	}
	nodes := []*simNode{n}
	propose(t, nodes, createSecret("a", "first-secret"))
	propose(t, nodes, removeSecret("a"))
	removed := n.mgr.raft.AppliedIndex()
	eventually(t, "the log has no entry with the secret", func() error {
		if erased, _ := n.mgr.store.GetUint64(keyErased); erased+1 < removed {
			return fmt.Errorf("erased up to %d of %d", erased, removed)
		}
		return nil
	})
	restarts(t, n, nodes)
}
