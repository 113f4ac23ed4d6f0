package rafttimers

import (
	"errors"
	"reflect"
	"sync/atomic"

	"github.com/hashicorp/raft"
)

// settings is the configuration of a running Raft. ReloadConfig changes neither the lease nor CommitTimeout, and it
// refuses a HeartbeatTimeout below the lease. So a patient leader and a quick election can't both be had through it.
// Raft reads all of these anew at each use, from an atomic value, and settings writes that value. TestSettings fails
// if a new version of the library keeps them elsewhere.
type settings struct {
	raft  *raft.Raft
	value *atomic.Value
}

func settingsOf(r *raft.Raft) (*settings, error) {
	if f := reflect.ValueOf(r).Elem().FieldByName("conf"); f.IsValid() && f.Type() == reflect.TypeFor[atomic.Value]() {
		value := (*atomic.Value)(f.Addr().UnsafePointer())
		if _, ok := value.Load().(raft.Config); ok {
			return &settings{r, value}, nil
		}
	}
	return nil, errors.New("this version of hashicorp/raft keeps its configuration elsewhere")
}

func (s *settings) get() raft.Config {
	c, _ := s.value.Load().(raft.Config) // settingsOf has checked the type
	return c
}

// set changes the timers. A follower applies a shorter HeartbeatTimeout at once.
func (s *settings) set(t Timers) error {
	c := s.get()
	if t.Heartbeat < c.HeartbeatTimeout && s.raft.State() != raft.Leader {
		shorter := c
		shorter.LeaderLeaseTimeout = min(c.LeaderLeaseTimeout, t.Heartbeat)
		s.value.Store(shorter)
		want := s.raft.ReloadableConfig()
		want.HeartbeatTimeout, want.ElectionTimeout = t.Heartbeat, t.Election
		if err := s.raft.ReloadConfig(want); err != nil {
			s.value.Store(c)
			return err
		}
	}
	c.HeartbeatTimeout, c.ElectionTimeout, c.LeaderLeaseTimeout, c.CommitTimeout = t.Heartbeat, t.Election, t.Lease, t.Commit
	s.value.Store(c)
	return nil
}

// reload changes the settings of snapshots.
func (s *settings) reload(want raft.ReloadableConfig) error {
	c := s.get()
	c.TrailingLogs, c.SnapshotInterval, c.SnapshotThreshold = want.TrailingLogs, want.SnapshotInterval, want.SnapshotThreshold
	checked := c
	checked.LeaderLeaseTimeout = min(c.LeaderLeaseTimeout, c.HeartbeatTimeout)
	if err := raft.ValidateConfig(&checked); err != nil {
		return err
	}
	s.value.Store(c)
	return nil
}
