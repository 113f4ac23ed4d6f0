package control

import (
	"fmt"

	"github.com/shoalnet/shoal/internal/base/levels"
	"github.com/shoalnet/shoal/internal/state"
)

// unreleasedError refuses data with the level of a build between two releases. The state machine has only the rules of
// releases, and would come to another state than that build had.
type unreleasedError struct{ level int }

func (e unreleasedError) Error() string {
	return fmt.Sprintf("has feature level %d, which belongs to no release: run Shoal %s on all managers, save a snapshot, and restore that with this version",
		e.level, levels.LowestVersion)
}

func checkReleased(level int) error {
	if levels.Released(level) {
		return nil
	}
	return unreleasedError{level}
}

// restoreReleased is state.Restore for the snapshot of a release.
func restoreReleased(snapshot []byte) (*state.State, error) {
	st, err := state.Restore(snapshot)
	if err != nil {
		return nil, err
	}
	if _, founded := st.Cluster(); founded && !levels.Released(st.Level()) {
		return nil, fmt.Errorf("the snapshot %w", unreleasedError{st.Level()})
	}
	return st, nil
}
