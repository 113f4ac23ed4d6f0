package control

import (
	"context"
	"errors"
	"fmt"
	"reflect"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"connectrpc.com/connect"
	"go.etcd.io/bbolt"

	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/internal/base/diskwatch"
	"github.com/shoalnet/shoal/internal/peer"
)

// stall makes each write to a manager's log wait, until resume is called. With probe, a probe waits too, as an agent's would.
func (n *simNode) stall(probe bool) (resume func()) {
	n.t.Helper()
	db := (*bbolt.DB)(reflect.ValueOf(n.mgr.store.BoltStore).Elem().FieldByName("conn").UnsafePointer())
	tx, err := db.Begin(true)
	if err != nil {
		n.t.Fatal(err)
	}
	over := make(chan struct{})
	if probe {
		go n.mgr.cfg.Disk.Do(func() error { <-over; return nil }) //nolint:errcheck // it returns nil
	}
	resume = sync.OnceFunc(func() {
		close(over)
		_ = tx.Rollback()
	})
	n.t.Cleanup(resume)
	return resume
}

func (n *simNode) awaitStall() {
	n.t.Helper()
	eventually(n.t, "the stall is noticed", func() error {
		if n.mgr.cfg.Disk.Fault().State != diskwatch.Stalls {
			return errors.New("not yet")
		}
		return nil
	})
}

// renews asks a node for no leases, which only a leader with a majority answers.
func renews(t *testing.T, n *simNode) error {
	_, err := n.ctl.RenewLeases(testCtx(t), &shoalv1.RenewLeasesRequest{Node: n.node.ID})
	return err
}

func TestLeaderWithStalledDiskHandsOver(t *testing.T) {
	for _, pending := range []bool{true, false} {
		t.Run(fmt.Sprint("a change is pending: ", pending), func(t *testing.T) {
			t.Parallel()
			nodes := newCluster(t, 3)
			old := leaderAmong(t, nodes)
			rest := without(nodes, old)
			resume := old.stall(!pending)
			if pending {
				if err := createNetwork(rest[0], "first"); err != nil {
					t.Fatalf("a change that met the stall: %v", err)
				}
			}
			next := leaderAmong(t, rest)
			for _, n := range nodes {
				if err := errors.Join(createNetwork(n, n.node.Name), renews(t, n)); err != nil {
					t.Fatalf("at %s: %v", n.node.Name, err)
				}
			}
			if id, _ := old.mgr.Leader(); old.mgr.IsLeader() || id != next.node.ID {
				t.Errorf("the old leader leads: %v, and follows %q", old.mgr.IsLeader(), id)
			}
			resume()
			alike(t, nodes...)
			if !next.mgr.IsLeader() {
				t.Error("the return of the disk has deposed the new leader")
			}
		})
	}
}

// TestLeaderWithStalledDiskStays: where the others have no majority, an election would only end the leases.
func TestLeaderWithStalledDiskStays(t *testing.T) {
	for _, c := range []struct {
		name     string
		managers int
		others   func(rest []*simNode) (resume func())
	}{
		{"alone", 1, nil},
		{"a follower is down", 3, func(rest []*simNode) func() { rest[0].stop(); return func() {} }},
		{"all disks stall", 3, func(rest []*simNode) func() {
			a, b := rest[0].stall(true), rest[1].stall(true)
			return func() { a(); b() }
		}},
	} {
		t.Run(c.name, func(t *testing.T) {
			t.Parallel()
			nodes := newCluster(t, c.managers)
			l := leaderAmong(t, nodes)
			resumeOthers := func() {}
			if c.others != nil {
				resumeOthers = c.others(without(nodes, l))
			}
			resume := l.stall(false)
			for _, try := range []struct{ name, header string }{{"open", peer.UnknownHeader}, {"refused", peer.NoLeaderHeader}} {
				err := createNetwork(l, try.name)
				ce, _ := errors.AsType[*connect.Error](err)
				if ce == nil || ce.Meta().Get(try.header) == "" || !strings.Contains(err.Error(), "the disk of "+l.dir+" stalls") {
					t.Fatalf("change %q: %v, want %s and the disk's name", try.name, err, try.header)
				}
			}
			if _, err := networkNames(l); err != nil {
				t.Errorf("a read: %v", err)
			}
			if err := renews(t, l); err != nil {
				t.Errorf("a renewal: %v", err)
			}
			resumeOthers()
			resume()
			eventually(t, "a change after the return", func() error { return createNetwork(l, "later") })
			if names, err := networkNames(l); err != nil || slices.Contains(names, "refused") {
				t.Errorf("networks %v, %v: the refused change was made", names, err)
			}
		})
	}
}

// TestFollowerWithStalledDisk: the leader's tries hold no connections there, and the follower catches up afterwards.
func TestFollowerWithStalledDisk(t *testing.T) {
	t.Parallel()
	nodes := newCluster(t, 3)
	l := leaderAmong(t, nodes)
	f := without(nodes, l)[0]
	resume := f.stall(false)
	if err := createNetwork(f, "first"); err != nil {
		t.Fatal(err)
	}
	f.awaitStall()
	ctx, cancel := context.WithTimeout(t.Context(), 5*time.Second)
	defer cancel()
	before := f.peer.Stats().Handshakes
	for i := 0; ctx.Err() == nil; i++ {
		if err := createNetwork(f, fmt.Sprint("net", i)); err != nil {
			t.Fatal(err)
		}
		time.Sleep(100 * time.Millisecond)
	}
	if more := f.peer.Stats().Handshakes - before; more > 1 {
		t.Errorf("the leader has opened %d more connections", more)
	}
	resume()
	alike(t, nodes...)
	if !l.mgr.IsLeader() {
		t.Error("the leader was deposed")
	}
}
