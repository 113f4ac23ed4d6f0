package control

import (
	"errors"
	"io"
	"slices"

	"github.com/hashicorp/raft"
)

// The library expects thousands of entries behind the last snapshot. A manager that has erased secrets has none. This
// file keeps Raft from looking for entries at or below the floor: the index of a snapshot that has replaced them.

// keyFloor is the highest floor up to which entries were deleted. A store without a snapshot of it is lost.
var keyFloor = []byte("ShoalFloor")

// dropThrough deletes the entries that a snapshot has replaced.
func (s *store) dropThrough(index uint64) error {
	s.dropping.Lock()
	defer s.dropping.Unlock()
	s.floor.Store(max(s.floor.Load(), index))
	first, err := s.FirstIndex()
	if err != nil || first == 0 || first > index {
		return err
	}
	if err := s.SetUint64(keyFloor, s.floor.Load()); err != nil {
		return err
	}
	return s.disk.Do(func() error { return s.BoltStore.DeleteRange(first, index) })
}

// DeleteRange implements raft.LogStore. Raft deletes the oldest entries after a snapshot, and the newest ones if a
// leader has others in their place.
func (s *store) DeleteRange(from, to uint64) error {
	if last, err := s.LastIndex(); err == nil && to == last {
		if err := s.doubtDiscarded(from, to); err != nil {
			return err
		}
	}
	return s.BoltStore.DeleteRange(from, to)
}

// followSnapshot drops the entries that the newest snapshot has replaced, unless the log leads up to that snapshot.
// After the leader's snapshot, the library would keep them, and append behind a gap.
func (s *store) followSnapshot(snap entryID) error {
	s.floor.Store(max(s.floor.Load(), snap.index))
	var l raft.Log
	if s.BoltStore.GetLog(snap.index, &l) == nil && l.Term == snap.term {
		return nil
	}
	return s.dropThrough(snap.index)
}

// floorFSM is the fsm of a manager, which keeps the log in step with the snapshots that it restores.
type floorFSM struct {
	*fsm
	store *store
	cache *raft.LogCache
}

// Restore implements raft.FSM. Raft has stored the snapshot before.
func (f floorFSM) Restore(r io.ReadCloser) error {
	if err := f.fsm.Restore(r); err != nil {
		return err
	}
	snap := newestSnapshot(f.store.snaps)
	if !f.store.erasedBefore(snap.index) { // the entries before it may not have been applied here
		f.residue.doubt()
	}
	// The empty range clears the cache. The state has changed, so an error must not fail the restore.
	if err := errors.Join(f.store.followSnapshot(snap), f.cache.DeleteRange(0, 0)); err != nil {
		f.log.Warn("can't delete the entries before a snapshot of the managers' log", "error", err)
	}
	return nil
}

// liftToFloor takes the entries at or below the floor out of a leader's call. They are committed, so the leader's are the
// same. Raft would refuse the call for lack of them, and the leader would go back further and further.
func liftToFloor(req *raft.AppendEntriesRequest, floor uint64) {
	heartbeat := req.PrevLogEntry == 0 && len(req.Entries) == 0
	if floor == 0 || heartbeat || req.PrevLogEntry > floor {
		return
	}
	// The follower's later entries may differ from the leader's.
	req.LeaderCommitIndex = min(req.LeaderCommitIndex, max(floor, req.PrevLogEntry+uint64(len(req.Entries))))
	req.Entries = slices.DeleteFunc(req.Entries, func(l *raft.Log) bool { return l.Index <= floor })
	req.PrevLogEntry, req.PrevLogTerm = 0, 0 // Raft then compares nothing
}

// screenFloor adapts a leader's call to the floor, and reports whether it has answered the call. It declines a snapshot that
// this manager has passed: Raft would restore it, and then look for the entries after it.
func (m *Manager) screenFloor(rpc raft.RPC) (answered bool) {
	switch req := rpc.Command.(type) {
	case *raft.AppendEntriesRequest:
		liftToFloor(req, m.store.floor.Load())
	case *raft.InstallSnapshotRequest:
		term := m.raft.CurrentTerm()
		if req.Term < term || req.LastLogIndex > m.raft.AppliedIndex() {
			return false
		}
		_, err := io.Copy(io.Discard, rpc.Reader)
		if err != nil {
			rpc.Respond(nil, errors.Join(errors.New("can't read the snapshot"), err))
		} else {
			rpc.Respond(&raft.InstallSnapshotResponse{Term: term, Success: true}, nil)
		}
		return true
	}
	return false
}
