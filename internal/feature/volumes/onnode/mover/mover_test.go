package mover

import (
	"context"
	"errors"
	"log/slog"
	"testing"
	"time"

	"connectrpc.com/connect"

	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/internal/runtime/volume"
	"github.com/shoalnet/shoal/internal/testkit/bubbletest"
)

// hasty managers end each call after a millisecond, and take no notice of it.
type hasty struct {
	err   error
	calls int
}

func (h *hasty) SyncVolumes(context.Context, *shoalv1.SyncVolumesRequest) (*shoalv1.SyncVolumesResponse, error) {
	h.calls++
	time.Sleep(time.Millisecond)
	return &shoalv1.SyncVolumesResponse{Index: 1, Changed: 2}, h.err
}

func TestTheSameCallIsNotRepeatedAtOnce(t *testing.T) {
	for _, err := range []error{nil, connect.NewError(connect.CodeCanceled, errors.New("the leader stops"))} {
		bubbletest.Run(t, func(t *testing.T) {
			managers := &hasty{err: err}
			m := New(Config{Store: &volume.Store{Dir: t.TempDir()}, Managers: managers, Checkpoint: func() {}, Log: slog.New(slog.DiscardHandler)})
			m.Changed(2)
			ctx, cancel := context.WithTimeout(t.Context(), 10*retryEvery)
			defer cancel()
			m.Run(ctx)
			if managers.calls < 5 || managers.calls > 15 {
				t.Errorf("error %v: %d calls, want about 10", err, managers.calls)
			}
		})
	}
}
