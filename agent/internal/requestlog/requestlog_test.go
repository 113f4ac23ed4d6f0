package requestlog

import (
	"context"
	"log/slog"
	"net/netip"
	"path/filepath"
	"testing"
	"time"

	"github.com/shoalnet/shoal/internal/feature/requests"
	"github.com/shoalnet/shoal/internal/node/assignment"
	"github.com/shoalnet/shoal/spec"
)

// acceptedSoFar is a kernel in which every task has accepted so many connections.
type acceptedSoFar uint64

func (n acceptedSoFar) Task(string) (requests.Counts, error) {
	return requests.Counts{Accepted: uint64(n)}, nil
}

func (acceptedSoFar) Refused(string) (map[netip.Addr]uint64, error) { return nil, nil }

// TestRequestsAcrossRestarts checks that a new agent neither loses connections nor counts old ones.
func TestRequestsAcrossRestarts(t *testing.T) {
	file := filepath.Join(t.TempDir(), "requests.json")
	replica := spec.Task{ID: "t", Service: "web", Attachments: []spec.Attachment{{Addrs: []netip.Addr{netip.MustParseAddr("10.0.0.3")}}}}
	ended, cancel := context.WithCancel(t.Context())
	cancel()
	for _, c := range []struct{ kernel, want uint64 }{{1000, 0}, {1007, 7}, {1010, 10}} {
		a := &assignment.Assignment{}
		a.Tasks = []spec.Task{replica}
		l := New(Config{Reader: acceptedSoFar(c.kernel), File: file, Log: slog.New(slog.DiscardHandler),
			Assignment: func() *assignment.Assignment { return a }})
		l.Load()
		l.Run(ended)
		var got uint64
		for _, minute := range l.history.Of("web", time.Now()) {
			got += minute.Accepted
		}
		if got != c.want {
			t.Errorf("with %d in the kernel: %d connections in the last hour, want %d", c.kernel, got, c.want)
		}
	}
}
