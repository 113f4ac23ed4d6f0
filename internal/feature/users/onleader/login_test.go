package onleader

import (
	"testing"

	"connectrpc.com/connect"

	"github.com/shoalnet/shoal/internal/api/access"
	"github.com/shoalnet/shoal/internal/state"
)

func TestManagerWithoutItsStateCallsNoKeyRemoved(t *testing.T) {
	if _, err := Login(state.New(), access.Actor{Key: "key"}); connect.CodeOf(err) != connect.CodeUnavailable {
		t.Errorf("got %v", err)
	}
}
