package state

import (
	"encoding/json"
	"errors"
	"fmt"
	"slices"

	"github.com/shoalnet/shoal/internal/diagnosis/cause"
	"github.com/shoalnet/shoal/spec"
)

// Bounds of what the state remembers of requests. The leader also has it forget them after some minutes.
const (
	maxRequests    = 10_000
	maxAnswerBytes = 4 << 20 // of all answers but the newest
)

// ErrAnswerGone is the result of a repeated request that was carried out, and whose answer had to make room.
var ErrAnswerGone = errors.New("an earlier try of this command has made the change, and its answer was lost: " +
	"check the result, and don't repeat the command")

// Request identifies the tries of one request. Only the first command with an ID is carried out. Later ones get its
// result.
type Request struct {
	ID string `json:"id,omitempty" level:"14"`
	// Note is a part of the answer that the proposer has made up, like a token. It comes back in Result.Note.
	Note string `json:"note,omitempty" level:"14"`
}

// ForgetRequests drops the requests that were applied up to an index.
type ForgetRequests struct {
	Through uint64 `json:"through,omitempty" level:"14"`
}

// requestRecord is a request that was applied.
type requestRecord struct {
	ID      string `json:"id,omitempty" level:"14"`
	Index   uint64 `json:"index,omitempty" level:"14"`
	Refused bool   `json:"refused,omitempty" level:"14"`
	Answer  string `json:"answer,omitempty" level:"14"` // JSON of an answer; empty: it had to make room
}

// answer is a Result as it is remembered.
type answer struct {
	Refusal string     `json:"refusal,omitempty"`
	Kind    string     `json:"kind,omitempty"` // of the refusal: see refusalKinds
	Cause   spec.Cause `json:"cause,omitzero"`

	Note    string           `json:"note,omitempty"`
	Deploy  int              `json:"deploy,omitempty"`
	Stale   bool             `json:"stale,omitempty"`
	Network *spec.Network    `json:"network,omitempty"`
	Service *spec.Service    `json:"service,omitempty"`
	Task    *spec.Task       `json:"task,omitempty"`
	Node    *spec.Node       `json:"node,omitempty"`
	Blob    *spec.Blob       `json:"blob,omitempty"`
	Move    *spec.VolumeMove `json:"move,omitempty"`
	Address *spec.Address    `json:"address,omitempty"`
	User    *spec.User       `json:"user,omitempty"`
}

// refusalKinds are the stored names of the kinds of refusal. Of several that fit, the last counts.
var refusalKinds = []struct {
	name string
	kind error
}{
	{"not-found", ErrNotFound}, {"exists", ErrExists}, {"in-use", ErrInUse}, {"invalid", ErrInvalid},
	{"exhausted", ErrExhausted}, {"conflict", ErrConflict}, {"level", ErrLevel},
}

func encodeAnswer(r Result) string {
	a := answer{Note: r.Note, Network: r.Network, Service: r.Service, Task: r.Task, Node: r.Node, Move: r.Move,
		Address: r.Address, User: r.User, Deploy: r.Deploy, Stale: r.Stale}
	if r.Blob != nil { // the content of a secret must not outlast the secret
		a.Blob = new(*r.Blob)
		a.Blob.Data = nil
	}
	if r.Err != nil {
		a = answer{Refusal: r.Err.Error(), Cause: cause.In(r.Err)}
		for _, k := range refusalKinds {
			if errors.Is(r.Err, k.kind) {
				a.Kind = k.name
			}
		}
	}
	b, _ := json.Marshal(a) // plain values, which a command has brought as JSON
	return string(b)
}

func (r *requestRecord) result() Result {
	var a answer
	switch err := json.Unmarshal([]byte(r.Answer), &a); {
	case err != nil && r.Refused:
		return Result{Err: failf(ErrInvalid, "an earlier try of this command was refused, and its answer was lost: try again")}
	case err != nil:
		return Result{Err: ErrAnswerGone}
	case r.Refused:
		refused := &refusal{ErrInvalid, cause.Wrap(a.Cause, errors.New(a.Refusal))}
		for _, k := range refusalKinds {
			if k.name == a.Kind {
				refused.kind = k.kind
			}
		}
		return Result{Err: refused}
	}
	return Result{Note: a.Note, Network: a.Network, Service: a.Service, Task: a.Task, Node: a.Node, Blob: a.Blob,
		Move: a.Move, Address: a.Address, User: a.User, Deploy: a.Deploy, Stale: a.Stale}
}

// Requests are the latest requests with their results. The zero value has none.
type Requests struct {
	order []*requestRecord // oldest first
	byID  map[string]*requestRecord
	bare  int // so many at the start of order have no answer
	bytes int // of the answers
}

// Requests returns what the state remembers. It is valid while the state isn't changed.
func (s *State) Requests() *Requests { return &s.requests }

// Result returns the result of the request with an ID, if that was applied.
func (rs *Requests) Result(id string) (Result, bool) {
	if r := rs.byID[id]; r != nil {
		return r.result(), true
	}
	return Result{}, false
}

// Oldest returns the index of the oldest request, or 0.
func (rs *Requests) Oldest() uint64 {
	if len(rs.order) == 0 {
		return 0
	}
	return rs.order[0].Index
}

// remember keeps a request's result, unless that only says to try again.
func (rs *Requests) remember(id string, index uint64, r Result) {
	if errors.Is(r.Err, ErrEnding) {
		return
	}
	rs.add(&requestRecord{ID: id, Index: index, Refused: r.Err != nil, Answer: encodeAnswer(r)})
	rs.drop(max(len(rs.order)-maxRequests, 0))
	for ; rs.bytes > maxAnswerBytes && rs.bare < len(rs.order)-1; rs.bare++ {
		oldest := rs.order[rs.bare]
		rs.bytes, oldest.Answer = rs.bytes-len(oldest.Answer), ""
	}
}

func (rs *Requests) add(r *requestRecord) {
	if rs.byID == nil {
		rs.byID = map[string]*requestRecord{}
	}
	rs.order, rs.byID[r.ID], rs.bytes = append(rs.order, r), r, rs.bytes+len(r.Answer)
}

// drop forgets the n oldest requests.
func (rs *Requests) drop(n int) {
	for _, r := range rs.order[:n] {
		delete(rs.byID, r.ID)
		rs.bytes -= len(r.Answer)
	}
	clear(rs.order[:n])
	rs.order, rs.bare = rs.order[n:], max(rs.bare-n, 0)
}

func (rs *Requests) forget(c *ForgetRequests) Result {
	n := slices.IndexFunc(rs.order, func(r *requestRecord) bool { return r.Index > c.Through })
	if n < 0 {
		n = len(rs.order)
	}
	rs.drop(n)
	return Result{}
}

func (rs *Requests) snapshot() (out []requestRecord) {
	for _, r := range rs.order {
		out = append(out, *r)
	}
	return out
}

func (rs *Requests) restore(records []requestRecord) error {
	for _, r := range records {
		if rs.byID[r.ID] != nil {
			return fmt.Errorf("request %s is duplicated", r.ID)
		}
		rs.add(&r)
	}
	return nil
}
