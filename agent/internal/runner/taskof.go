package runner

import (
	"encoding/json"

	"github.com/shoalnet/shoal/internal/runtime"
	"github.com/shoalnet/shoal/spec"
)

// TaskOf returns a task as it was at its last start. It returns false if the runtime's record can't be read.
func TaskOf(st runtime.Status) (spec.Task, bool) {
	var kept keptTask
	err := json.Unmarshal(st.Data, &kept)
	return kept.Task, err == nil && kept.ID == st.ID
}
