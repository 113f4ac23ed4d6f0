package process

import (
	"testing"

	"github.com/shoalnet/shoal/internal/feature/mesh"
	"github.com/shoalnet/shoal/internal/testkit/filled"
)

func TestMessagesLoseNothing(t *testing.T) {
	// A request has the Settings of Self beside it.
	lost := filled.LostInJSON[mesh.Self]("Settings") + filled.LostInJSON[request]("Self") + filled.LostInJSON[reply]() +
		filled.LostInJSON[identity]()
	if lost != "" {
		t.Errorf("a message loses %s", lost)
	}
}
