package process

import (
	"testing"

	"github.com/shoalnet/shoal/internal/runtime"
	"github.com/shoalnet/shoal/internal/testkit/filled"
)

// TestShimsGetAll: a shim reads its task from a file, and talks to the agent in messages.
func TestShimsGetAll(t *testing.T) {
	// The agent itself writes the contents of secrets and configs.
	lost := filled.LostInJSON[runtime.Task]("Files") + filled.LostInJSON[request]() + filled.LostInJSON[response]() +
		filled.LostInJSON[ready]()
	if lost != "" {
		t.Errorf("the hand-over loses %s", lost)
	}
}
