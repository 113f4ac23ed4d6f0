package control

import (
	"context"
	"errors"
	"maps"
	"os"
	"path/filepath"
	"sync"
	"time"

	"github.com/hashicorp/raft"

	"github.com/shoalnet/shoal/internal/base/durable"
	"github.com/shoalnet/shoal/internal/base/levels"
	"github.com/shoalnet/shoal/internal/base/sleep"
	"github.com/shoalnet/shoal/internal/control/internal/boltwipe"
	"github.com/shoalnet/shoal/internal/state"
)

// A secret that the state has dropped is still in the log, in the free pages of the log's file, and in snapshots. So each
// manager notes the confidential values that its files get. When the state lacks one of them, the manager takes a
// snapshot, and erases all that came before it.
//
// The notes are in memory, and a start takes them again from the snapshot and the entries after it. That finds all
// values only if the files have nothing older, which keyErased tells. Otherwise the manager erases once after its start.

// keyErased is the index of the snapshot before which the files have nothing.
var keyErased = []byte("ShoalErased")

// eraseRest is the number of Tuning.Erase between two erasures. It bounds their cost if secrets are removed all the time.
const eraseRest = 4

// residue has the confidential values that a manager's files may have.
type residue struct {
	mu sync.Mutex
	// seen has for each fingerprint the last index at which it was written.
	seen map[uint64]uint64
	// doubts counts the reasons to think that the files have other values too.
	doubts int
}

func (r *residue) note(values state.Fingerprints, index uint64) {
	if len(values) == 0 {
		return
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.seen == nil {
		r.seen = map[uint64]uint64{}
	}
	for v := range values {
		r.seen[v] = max(r.seen[v], index)
	}
}

func (r *residue) doubt() {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.doubts++
}

// finding is what the files had too much at an index.
type finding struct {
	index   uint64
	dropped map[uint64]bool
	doubts  int
}

func (f finding) clean() bool { return len(f.dropped) == 0 && f.doubts == 0 }

// compare finds the values that a state lacks. The state must not change meanwhile.
func (r *residue) compare(st *state.State) finding {
	kept := st.Confidential()
	r.note(kept, st.Index())
	r.mu.Lock()
	defer r.mu.Unlock()
	f := finding{index: st.Index(), dropped: map[uint64]bool{}, doubts: r.doubts}
	for v := range r.seen {
		if _, ok := kept[v]; !ok {
			f.dropped[v] = true
		}
	}
	return f
}

// erased forgets a finding, except for the values that were written again after it.
func (r *residue) erased(f finding) {
	r.mu.Lock()
	defer r.mu.Unlock()
	maps.DeleteFunc(r.seen, func(v, index uint64) bool { return f.dropped[v] && index <= f.index })
	r.doubts -= f.doubts
}

func (r *residue) doubtful() bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.doubts > 0
}

// keepErased erases dropped values until ctx ends. It begins when all managers are of this version: an older one that
// gets a snapshot because of it would find a gap in its log at its next start.
func (m *Manager) keepErased(ctx context.Context) {
	var checked uint64 // an index at which the files were clean
	var failed bool
	for wait := m.cfg.Tuning.Erase; sleep.For(ctx, wait); {
		wait = m.cfg.Tuning.Erase
		var found finding
		m.fsm.read(func(st *state.State) {
			if st.Level() >= levels.V1_2 && (st.Index() != checked || m.fsm.residue.doubtful()) {
				found = m.fsm.residue.compare(st)
			}
		})
		if found.clean() {
			checked = max(checked, found.index)
			continue
		}
		err := m.erase(ctx, found)
		if err != nil && !failed && ctx.Err() == nil {
			m.log.Warn("can't erase removed secrets from the managers' log; retrying", "error", err)
		}
		failed = err != nil
		if !failed {
			wait *= eraseRest
		}
	}
}

// erase removes all from the files that came before a new snapshot.
func (m *Manager) erase(ctx context.Context, found finding) error {
	if err := m.raft.Snapshot().Error(); err != nil && !errors.Is(err, raft.ErrNothingNewToSnapshot) {
		return err
	}
	snap := newestSnapshot(m.store.snaps)
	if snap.index < found.index {
		return errors.New("the new snapshot can't be read")
	}
	// A follower that lacks some of the entries would need the whole snapshot.
	if !sleep.For(ctx, m.cfg.Tuning.Erase) {
		return ctx.Err()
	}
	if err := m.store.dropThrough(snap.index); err != nil {
		return err
	}
	err := errors.Join(m.store.removeSnapshotsBefore(RaftDir(m.cfg.DataDir), snap.index), os.RemoveAll(LostPath(m.cfg.DataDir)),
		durable.SyncDir(m.cfg.DataDir), boltwipe.FreePages(ctx, m.store.BoltStore))
	if err != nil {
		return err
	}
	m.fsm.residue.erased(found)
	m.log.Debug("erased removed secrets from the managers' log", "index", snap.index)
	if m.fsm.residue.doubtful() {
		return nil // the next round erases again
	}
	return m.store.SetUint64(keyErased, snap.index)
}

// removeSnapshotsBefore goes by the directory, because Raft doesn't list a snapshot whose description is damaged.
func (s *store) removeSnapshotsBefore(dir string, index uint64) error {
	dir = filepath.Join(dir, "snapshots")
	entries, err := os.ReadDir(dir) // first, so that a snapshot that Raft completes meanwhile stays
	if err != nil {
		return err
	}
	metas, err := s.snaps.List()
	if err != nil {
		return err
	}
	kept := map[string]bool{}
	for _, m := range metas {
		kept[m.ID] = m.Index >= index
	}
	if len(metas) == 0 || !kept[metas[0].ID] {
		return errors.New("the new snapshot is gone")
	}
	for _, e := range entries {
		if !kept[e.Name()] && filepath.Ext(e.Name()) != unfinishedSnapshot {
			err = errors.Join(err, os.RemoveAll(filepath.Join(dir, e.Name())))
		}
	}
	return errors.Join(err, durable.SyncDir(dir))
}

// unfinishedSnapshot ends the name of a snapshot that Raft is writing.
const unfinishedSnapshot = ".tmp"

// removeUnfinished removes the copies of the store, and of its snapshots, that a crash has left. Raft must not run.
func removeUnfinished(dataDir string) error {
	dir := RaftDir(dataDir)
	paths := []string{dir + durable.Suffix, dir + ".aside", NextPath(dataDir) + durable.Suffix}
	entries, _ := os.ReadDir(filepath.Join(dir, "snapshots")) // a new store has none
	for _, e := range entries {
		if filepath.Ext(e.Name()) == unfinishedSnapshot {
			paths = append(paths, filepath.Join(dir, "snapshots", e.Name()))
		}
	}
	var err error
	for _, path := range paths {
		err = errors.Join(err, os.RemoveAll(path))
	}
	return err
}

// erasedBefore reports whether the files have nothing but a snapshot and the entries after it. 0 stands for no snapshot.
func (s *store) erasedBefore(index uint64) bool {
	erased, err := s.GetUint64(keyErased)
	return err == nil && erased == index
}

// doubtDiscarded has the manager erase entries with confidential values that were never committed, and so never applied.
func (s *store) doubtDiscarded(from, to uint64) error {
	for i := from; i <= to && s.residue != nil; i++ {
		var l raft.Log
		if s.GetLog(i, &l) != nil || l.Type != raft.LogCommand {
			continue
		}
		if cmd, err := state.Decode(l.Data); err != nil || len(cmd.Confidential()) > 0 {
			s.residue.doubt()
			return s.SetUint64(keyErased, maxIndex)
		}
	}
	return nil
}

// defaultErase is the default of Tuning.Erase. A value is gone within (eraseRest+2) times that, and the time of a snapshot.
const defaultErase = 5 * time.Second
