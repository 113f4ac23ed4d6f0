package attached

import (
	"testing"

	"github.com/shoalnet/shoal/internal/testkit/filled"
)

func TestKeeperMessagesLoseNothing(t *testing.T) {
	if lost := filled.LostInJSON[message](); lost != "" {
		t.Errorf("a message loses %s", lost)
	}
}
