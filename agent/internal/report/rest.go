package report

import (
	"context"
	"time"

	"google.golang.org/protobuf/proto"

	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/internal/node/assignment"
)

// Heard takes a message of the leader, with the time that the next one may take. The node answers one that begins,
// renews or ends a rest.
func (r *Reporter) Heard(rest time.Duration) {
	r.mu.Lock()
	answer := rest > 0 || r.rest > 0
	r.answered, r.rest = time.Now(), rest
	r.mu.Unlock()
	if answer {
		r.Wake()
	}
}

// Resting reports whether the leader has said that the cluster is calm, and its next message isn't overdue.
func (r *Reporter) Resting() bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.rest > 0 && r.silence() < assignment.ReportInterval/2
}

// ask notes that a report is sent, and returns the function that takes its result.
func (r *Reporter) ask(withdraw context.CancelFunc) (ended func(error)) {
	began := time.Now()
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.withdraw = withdraw; r.asked.IsZero() {
		r.asked = began
	}
	return func(err error) {
		now := time.Now()
		r.mu.Lock()
		defer r.mu.Unlock()
		if r.pace.trips.Note(now.Sub(began), now); err == nil {
			r.answered, r.asked = now, time.Time{}
		}
	}
}

// sameReport reports whether a report has no news for a leader that has another. Round trips in the mesh are none.
// The counts of canaries always are, because the leader judges by the time that they stand still.
func sameReport(a, b *shoalv1.ReportRequest) bool {
	if b == nil || len(a.GetTasks())+len(a.GetCanaryCounts()) > 0 || len(a.GetWays()) != len(b.GetWays()) {
		return false
	}
	if len(a.GetWays()) > 0 {
		a = proto.CloneOf(a)
		for i, w := range a.GetWays() {
			w.RttUs = b.GetWays()[i].GetRttUs()
		}
	}
	return proto.Equal(a, b)
}
