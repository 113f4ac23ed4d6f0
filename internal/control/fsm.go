package control

import (
	"bufio"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"github.com/shoalnet/shoal/api"
	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/internal/base/eventlog"
	"github.com/shoalnet/shoal/internal/leader"
	"github.com/shoalnet/shoal/internal/state"
)

// fsm is raft's view of the state. Readers take the lock for reading.
type fsm struct {
	log    *slog.Logger
	events eventlog.Log

	logins  loginNews
	times   leader.LogTime
	residue residue

	mu      sync.RWMutex
	st      *state.State
	changed leader.Bell // of each change
	stuck   error       // why nothing more is applied; nil: all is
	level   error       // why the last snapshot could not be restored: it is of a newer version

	// roles is read for each of Raft's heartbeats, which must not wait for mu; nil: no command yet.
	roles atomic.Pointer[roles]

	assignedMu sync.Mutex             // taken after mu
	assigned   map[string]leader.Bell // by node, of a change of its assignment
	listed     leader.Bell            // of a change of the list of nodes
}

func newFSM(log *slog.Logger) *fsm {
	return &fsm{log: log, logins: loginNews{changed: make(leader.Bell)}, st: state.New(),
		changed: make(leader.Bell), listed: make(leader.Bell), assigned: map[string]leader.Bell{}}
}

// roles are those of the nodes at an index, by ID.
type roles struct {
	index uint64
	of    map[string]string
}

// noteRoles follows the state. f.mu is held.
func (f *fsm) noteRoles(changed bool) {
	next := &roles{index: f.st.Index()}
	if was := f.roles.Load(); was != nil && !changed {
		next.of = was.of
	} else {
		next.of = f.st.Roles()
	}
	f.roles.Store(next)
}

// Answer calls fn with the state, which fn must not keep.
func (f *fsm) read(fn func(*state.State)) {
	f.mu.RLock()
	defer f.mu.RUnlock()
	fn(f.st)
}

// Changed is closed at the next change. Take it before reading what may change.
func (f *fsm) next() <-chan struct{} {
	f.mu.RLock()
	defer f.mu.RUnlock()
	return f.changed
}

// nextOf is next for the urgent changes of a node's assignment, and for the changes of the list
// of nodes. Most changes are neither, and there may be a thousand nodes.
func (f *fsm) nextOf(node string) (urgent, listed <-chan struct{}) {
	f.assignedMu.Lock()
	defer f.assignedMu.Unlock()
	b, ok := f.assigned[node]
	if !ok {
		b = make(leader.Bell)
		f.assigned[node] = b
	}
	return b, f.listed
}

// tell wakes the streams whose assignments have changed. f.mu is held.
func (f *fsm) tell(e state.Effect) {
	f.assignedMu.Lock()
	defer f.assignedMu.Unlock()
	if e.Listed {
		f.listed.Ring()
	}
	if e.All {
		e.Nodes = slices.Collect(maps.Keys(f.assigned))
	}
	for _, node := range e.Nodes {
		if b, ok := f.assigned[node]; ok {
			close(b)
			delete(f.assigned, node)
		}
	}
}

// StuckError says that a manager met an entry of the log that it can't read. It applies
// nothing from there on: the managers that can read it go on from another state.
type StuckError struct {
	Index uint64
	Err   error
}

func (e *StuckError) Error() string {
	if _, unreleased := errors.AsType[unreleasedError](e.Err); unreleased {
		return fmt.Sprintf("this manager applies no changes and can't lead, because entry %d of the Raft log %v", e.Index, e.Err)
	}
	if e.Index == 0 {
		return fmt.Sprintf("this manager can't read the Raft snapshot of a newer version (%v), so it applies no changes and can't lead: upgrade Shoal on this node", e.Err)
	}
	return fmt.Sprintf("this manager can't read entry %d of the Raft log, which a newer version wrote (%v), so it applies no changes and can't lead: upgrade Shoal on this node", e.Index, e.Err)
}

func (e *StuckError) Unwrap() error { return e.Err }

// unread is why a snapshot of the managers' state could not be read: a newer version
// wrote it; nil when none was met.
func (f *fsm) unread() error {
	f.mu.RLock()
	defer f.mu.RUnlock()
	return f.level
}

// standing is why nothing more is applied; nil when all is.
func (f *fsm) standing() error {
	f.mu.RLock()
	defer f.mu.RUnlock()
	if f.stuck == nil && f.level != nil {
		return &StuckError{Err: f.level}
	}
	return f.stuck
}

// Apply implements raft.FSM. An entry that can't be read is of a newer version: to
// skip it would let the managers' states part without a word.
func (f *fsm) Apply(l *raft.Log) any {
	cmd, err := state.Decode(l.Data)
	if err == nil {
		err = checkReleased(cmd.Rules)
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.stuck == nil && err != nil {
		f.stuck = &StuckError{l.Index, err}
		f.log.Error("can't apply the Raft log", "error", f.stuck)
	}
	if f.stuck != nil {
		return state.Result{Err: f.stuck}
	}
	f.residue.note(cmd.Confidential(), l.Index)
	r := f.st.Apply(l.Index, cmd)
	if cmd.RaiseLevel != nil && r.Err == nil {
		f.residue.doubt() // for a snapshot, after which no start replays the entries of older releases
	}
	f.times.Applied(cmd, l.AppendedAt)
	f.noteRoles(f.st.Effect().Listed)
	at := l.AppendedAt
	if at.IsZero() {
		at = time.Now()
	}
	f.events.Add(at, wireEvents(f.st.TakeEvents())...)
	if r.Err == nil {
		// A refused command changed nothing: whoever waits for what it was
		// refused for would be woken by its own trying.
		f.changed.Ring()
		f.tell(f.st.Effect())
	}
	if r.User != nil {
		f.logins.ring()
	}
	return r
}

// Snapshot implements raft.FSM.
func (f *fsm) Snapshot() (raft.FSMSnapshot, error) {
	f.mu.RLock()
	defer f.mu.RUnlock()
	if f.stuck != nil {
		return nil, f.stuck // the entries are still needed
	}
	b, err := f.st.SnapshotParts()
	if err != nil {
		return nil, fmt.Errorf("snapshot of the cluster state: %w", err)
	}
	return snapshot(b), nil
}

// Restore implements raft.FSM.
func (f *fsm) Restore(r io.ReadCloser) error {
	defer r.Close()
	b, err := io.ReadAll(r)
	if err != nil {
		return fmt.Errorf("read snapshot of the cluster state: %w", err)
	}
	st, err := restoreReleased(b)
	f.mu.Lock()
	defer f.mu.Unlock()
	if errors.Is(err, state.ErrLevel) {
		f.level = err
	}
	if err != nil {
		return err
	}
	f.st, f.stuck, f.level = st, nil, nil
	f.residue.note(st.Confidential(), st.Index())
	f.noteRoles(true)
	f.changed.Ring()
	f.logins.ring()
	f.tell(state.Effect{All: true})
	return nil
}

type snapshot [][]byte

func (s snapshot) Persist(sink raft.SnapshotSink) error {
	w := bufio.NewWriterSize(sink, 256<<10)
	for _, part := range s {
		_, _ = w.Write(part) // Flush returns the error
	}
	if err := w.Flush(); err != nil {
		_ = sink.Cancel()
		return err
	}
	return sink.Close()
}

func (snapshot) Release() {}

func wireEvents(events []state.Event) (out []*shoalv1.Event) {
	for _, e := range events {
		out = append(out, &shoalv1.Event{Type: e.Type, Action: e.Action, Id: e.ID, Name: e.Name, Attributes: e.Attributes, Cause: api.Cause(e.Cause)})
	}
	return out
}
