package agent

import (
	"context"
	"log/slog"
	"net/netip"
	"path/filepath"
	"testing"
	"time"

	"github.com/shoalnet/shoal/agent/internal/assignment"
	"github.com/shoalnet/shoal/requests"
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
		m := &member{ctx: ended, log: slog.New(slog.DiscardHandler), assigned: &assignment.Assignment{},
			cfg: Config{Requests: acceptedSoFar(c.kernel), RequestsFile: file}}
		m.assigned.Tasks = []spec.Task{replica}
		m.startRequests()
		m.wg.Wait()
		var got uint64
		for _, minute := range m.requests.history.Of("web", time.Now()) {
			got += minute.Accepted
		}
		if got != c.want {
			t.Errorf("with %d in the kernel: %d connections in the last hour, want %d", c.kernel, got, c.want)
		}
	}
}
