package rafttimers

import (
	"context"
	"net"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/shoalnet/shoal/internal/testkit/bubbletest"
)

// ports returns a port of loopback that accepts connections, and one that refuses them. The second is the near end of a
// connection, so no other process can listen there.
func ports(t *testing.T) (open, closed string) {
	t.Helper()
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = ln.Close() })
	c, err := net.Dial("tcp", ln.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = c.Close() })
	return ln.Addr().String(), c.LocalAddr().String()
}

func TestKnock(t *testing.T) {
	open, closed := ports(t)
	bubbletest.Run(t, func(t *testing.T) { // no knock times out on a busy machine
		moved := func(id string) string { return map[string]string{"moved": open}[id] }
		for i, k := range []struct {
			moved    func(string) string
			id, addr string
			want     Answer
		}{{nil, "m", open, Open}, {nil, "m", closed, Refused}, {moved, "m", closed, Refused}, {moved, "moved", closed, Open}} {
			if got := Knocker(k.moved)(t.Context(), raft.Server{ID: raft.ServerID(k.id), Address: raft.ServerAddress(k.addr)}); got != k.want {
				t.Errorf("knock %d: got answer %d, want %d", i, got, k.want)
			}
		}
	})
}

// stalling is a context that holds its caller up until a time.
type stalling struct {
	context.Context
	until time.Time
}

func (s stalling) Deadline() (time.Time, bool) {
	time.Sleep(time.Until(s.until))
	return s.Context.Deadline()
}

// TestLateKnockProvesNothing: if a knock fails long after its time limit, this process has stalled.
func TestLateKnockProvesNothing(t *testing.T) {
	open, _ := ports(t)
	bubbletest.Run(t, func(t *testing.T) {
		ended, cancel := context.WithCancel(t.Context())
		cancel()
		const most = knockTime * 3 / 2
		for took, want := range map[time.Duration]Answer{knockTime: Silent, most: Silent, most + 1: Open} {
			if got := knock(stalling{ended, time.Now().Add(took)}, open); got != want {
				t.Errorf("a knock that failed after %s: got answer %d, want %d", took, got, want)
			}
		}
	})
}

// TestKnocksRestAfterAVerdict: only a knock without an answer is repeated at once.
func TestKnocksRestAfterAVerdict(t *testing.T) {
	bubbletest.Run(t, func(t *testing.T) {
		for answer, want := range map[Answer][2]int{Open: {1, 0}, Refused: {1, 1}, Silent: {knockMisses, 1}} {
			knocks, gone := 0, 0
			w := watch{ports: map[raft.ServerID]*port{}, Keeper: New(Config{Knock: func(context.Context, raft.Server) Answer {
				knocks++
				return answer
			}})}
			for range 5 {
				gone = w.gone(t.Context(), []raft.Server{{ID: "1"}})
			}
			time.Sleep(knockRest)
			w.gone(t.Context(), []raft.Server{{ID: "1"}})
			if got := [2]int{knocks - 1, gone}; got != want {
				t.Errorf("answer %d: got %v knocks before the rest and managers gone, want %v", answer, got, want)
			}
		}
	})
}
