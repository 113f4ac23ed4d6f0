// Package once makes a call take effect once, however often it is sent. All tries of a call have the same ID in a
// header. The leader puts it into the call's commands, and the state remembers their results: see state.Request.
package once

import (
	"context"
	"crypto/sha256"
	"encoding/base64"
	"errors"
	"fmt"
	"net/http"

	"google.golang.org/protobuf/proto"

	"github.com/shoalnet/shoal/internal/api/access"
	"github.com/shoalnet/shoal/internal/base/sleep"
	"github.com/shoalnet/shoal/internal/model/calls"
	"github.com/shoalnet/shoal/internal/peer"
	"github.com/shoalnet/shoal/internal/state"
)

// A Call is one try of a call that changes something. A nil Call is any other call.
type Call struct {
	key  string
	done int // commands of this try that have their result

	// First is the result of the call's first command, if an earlier try has got that far.
	First *state.Result
}

// Begin returns the Call of a request, or nil if it has no ID or changes nothing. An ID counts only for the same actor
// and the same request, so nobody gets another's answer.
func Begin(st *state.State, a access.Actor, procedure string, h http.Header, request proto.Message) *Call {
	id := h.Get(peer.OnceHeader)
	if id == "" || !calls.Changes(procedure) {
		return nil
	}
	body, _ := proto.MarshalOptions{Deterministic: true}.Marshal(request) // it has just been decoded
	sum := sha256.Sum256(append(fmt.Appendf(nil, "%q %q %q %q ", id, a.User, a.Name, procedure), body...))
	c := &Call{key: base64.RawURLEncoding.EncodeToString(sum[:16])}
	if r, ok := st.Requests().Result(c.nextID()); ok {
		c.First = &r
	}
	return c
}

func (c *Call) nextID() string { return fmt.Sprintf("%s.%d", c.key, c.done) }

// Repeats reports whether an earlier try has changed the state, or was refused by it.
func (c *Call) Repeats() bool { return c != nil && c.First != nil }

// Request returns the Request of the call's next command, with the note of another one, which may be nil.
func (c *Call) Request(noted *state.Request) *state.Request {
	if c == nil {
		return nil
	}
	r := &state.Request{ID: c.nextID()}
	if noted != nil {
		r.Note = noted.Note
	}
	return r
}

// Applied takes the result of that command. The one after it gets another ID, unless this one is to be tried again.
func (c *Call) Applied(r state.Result) {
	if c != nil && !errors.Is(r.Err, state.ErrEnding) {
		c.done++
	}
}

// Forget has the state forget each request between one and two times calls.RememberedFor after it was applied, until
// ctx ends. A new leader counts from its own start, so no clocks are compared.
func Forget(
	ctx context.Context, read func(func(*state.State)), propose func(context.Context, state.Command) (state.Result, error),
) {
	for {
		var through, oldest uint64
		read(func(s *state.State) { through = s.Index() })
		if !sleep.For(ctx, calls.RememberedFor) {
			return
		}
		if read(func(s *state.State) { oldest = s.Requests().Oldest() }); oldest != 0 && oldest <= through {
			// After a failure, the next round forgets them.
			_, _ = propose(ctx, state.Command{ForgetRequests: &state.ForgetRequests{Through: through}})
		}
	}
}
