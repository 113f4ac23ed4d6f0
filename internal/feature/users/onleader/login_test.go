package onleader

import (
	"testing"

	"connectrpc.com/connect"

	"github.com/shoalnet/shoal/control/state"
	"github.com/shoalnet/shoal/internal/feature/users/access"
)

func TestManagerWithoutItsStateCallsNoKeyRemoved(t *testing.T) {
	if _, err := Login(state.New(), access.Actor{Key: "key"}); connect.CodeOf(err) != connect.CodeUnavailable {
		t.Errorf("got %v", err)
	}
}
