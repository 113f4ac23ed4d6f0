package diskguard

import (
	"errors"
	"io"
	"testing"
	"time"

	"github.com/hashicorp/raft"
)

func TestAWaitEndsAfterRaftHasShutDown(t *testing.T) {
	cfg, store := raft.DefaultConfig(), raft.NewInmemStore()
	cfg.LocalID, cfg.LogOutput, cfg.BatchApplyCh = "a", io.Discard, true
	_, transport := raft.NewInmemTransport("")
	r, err := raft.NewRaft(cfg, &raft.MockFSM{}, store, store, raft.NewInmemSnapshotStore(), transport)
	if err != nil {
		t.Fatal(err)
	}
	if err := r.Shutdown().Error(); err != nil {
		t.Fatal(err)
	}
	for range 30 { // Raft refuses half of them, and queues the others
		for _, f := range []raft.Future{r.VerifyLeader(), r.Apply(nil, 0), r.Barrier(0)} {
			decided, abandon := outcome(f)
			abandon()
			select {
			case err := <-decided:
				if !errors.Is(err, raft.ErrRaftShutdown) {
					t.Fatalf("%T: %v", f, err)
				}
			case <-time.After(10 * time.Second):
				t.Fatalf("the wait for a %T doesn't end", f)
			}
		}
	}
}
