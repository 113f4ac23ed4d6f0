package control

import (
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"

	"github.com/hashicorp/raft"
	raftboltdb "github.com/hashicorp/raft-boltdb/v2"

	"github.com/shoalnet/shoal/internal/base/durable"
	"github.com/shoalnet/shoal/internal/model/managerfiles"
)

// When autolock is switched on or off, each manager copies its store to a new one. Sealing only the next entries would
// leave the earlier ones readable in the file.

// keyUnlocked is the generation of the unlock key at which the store was copied last.
var keyUnlocked = []byte("ShoalLockGeneration")

// NextPath is where a complete copy of the store waits to replace it, with its lock if it has one.
func NextPath(dataDir string) string { return RaftDir(dataDir) + ".next" }

// LockChange is a change of autolock that a manager's store has yet to follow.
type LockChange struct {
	Unlock     string // empty: autolock is off
	Generation uint64
}

// Prepare copies the store of a manager that doesn't run, and returns the copy's key. FinishLockChange puts the copy
// in place.
func (c LockChange) Prepare(cfg ManagerConfig) (key []byte, err error) {
	tmp := NextPath(cfg.DataDir) + durable.Suffix
	defer func() { err = errors.Join(err, os.RemoveAll(tmp)) }()
	if err := errors.Join(os.RemoveAll(tmp), os.MkdirAll(tmp, 0o700)); err != nil {
		return nil, err
	}
	from, err := openStore(cfg)
	if err != nil {
		return nil, err
	}
	defer func() { _ = from.Close() }()
	to := &store{}
	if c.Unlock != "" {
		key = NewSealKey()
		if to.seal, err = gcm(key, "store"); err == nil {
			err = WriteLock(tmp, c.Unlock, c.Generation, key)
		}
	}
	if err == nil {
		to.snaps, err = raft.NewFileSnapshotStoreWithLogger(tmp, snapshotsKept, raftLogger(cfg.Log))
	}
	if err == nil {
		to.BoltStore, err = openLog(filepath.Join(tmp, "log.db"))
	}
	if err != nil {
		return nil, err
	}
	err = errors.Join(to.copyKeys(from, c), to.copyLog(from), to.copySnapshots(from), to.Close(), durable.SyncDir(tmp))
	if err == nil {
		err = os.Rename(tmp, NextPath(cfg.DataDir))
	}
	return key, err
}

func (s *store) copyKeys(from *store, c LockChange) error {
	for _, k := range [][]byte{keyTerm, keyVoteTerm, keyVoteCand, keyStore, keyWhole, keyFloor} {
		v, err := from.Get(k)
		if err == nil {
			err = s.Set(k, v)
		}
		if err != nil && !errors.Is(err, raftboltdb.ErrKeyNotFound) {
			return err
		}
	}
	if s.seal == nil {
		return s.SetUint64(keyUnlocked, c.Generation)
	}
	return s.SetUint64(keySealed, 1)
}

func (s *store) copyLog(from *store) error {
	const batch = 1024 // entries
	first, err := from.FirstIndex()
	last, other := from.LastIndex()
	if err = errors.Join(err, other); err != nil {
		return err
	}
	var logs []*raft.Log
	for i := max(first, 1); i <= last; i++ {
		l := &raft.Log{}
		if err := from.GetLog(i, l); err != nil {
			return err
		}
		if logs = append(logs, l); len(logs) == batch || i == last {
			if err := s.StoreLogs(logs); err != nil {
				return err
			}
			logs = nil
		}
	}
	return nil
}

// snapshots returns the store's snapshots as Raft reads and writes them.
func (s *store) snapshots() raft.SnapshotStore {
	if s.seal == nil {
		return s.snaps
	}
	return &sealedSnaps{s.snaps, s.seal}
}

func (s *store) copySnapshots(from *store) error {
	metas, err := from.snaps.List()
	if err != nil {
		return err
	}
	needed := newestSnapshot(from.snaps)
	_, trans := raft.NewInmemTransport("") // only for how addresses are written
	copied := map[entryID]bool{}           // two copies of one entry's snapshots can get the same name
	for _, m := range slices.Backward(metas) {
		id := entryID{m.Term, m.Index}
		if copied[id] {
			continue
		}
		_, r, err := from.snapshots().Open(m.ID)
		if err != nil && id != needed {
			continue // it is damaged, and Raft would skip it, too
		} else if err != nil {
			return err
		}
		sink, err := s.snapshots().Create(m.Version, m.Index, m.Term, m.Configuration, m.ConfigurationIndex, trans)
		if err == nil {
			_, err = io.Copy(sink, r)
			err = errors.Join(err, sink.Close())
		}
		if err = errors.Join(err, r.Close()); err != nil {
			return fmt.Errorf("snapshot %s: %w", m.ID, err)
		}
		copied[id] = true
	}
	return nil
}

// FinishLockChange replaces the store and its lock by a copy that Prepare has completed, if there is one. After a crash
// at any moment it can be called again.
func FinishLockChange(dataDir string) error {
	next := NextPath(dataDir)
	if _, err := os.Stat(next); errors.Is(err, os.ErrNotExist) {
		return nil
	}
	lock, err := os.ReadFile(managerfiles.Lock(next))
	if errors.Is(err, os.ErrNotExist) {
		err = os.RemoveAll(managerfiles.Lock(dataDir))
	} else if err == nil {
		err = durable.WriteFile(managerfiles.Lock(dataDir), lock)
	}
	if err == nil {
		err = errors.Join(os.RemoveAll(LostPath(dataDir)), os.RemoveAll(RaftDir(dataDir)), durable.SyncDir(dataDir))
	}
	if err == nil {
		err = os.Rename(next, RaftDir(dataDir))
	}
	if err != nil {
		return fmt.Errorf("replace the managers' log after a change of autolock: %w", err)
	}
	return errors.Join(os.RemoveAll(managerfiles.Lock(RaftDir(dataDir))), durable.SyncDir(dataDir))
}
