package once

import (
	"context"
	"net/http"
	"testing"
	"time"

	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/internal/api/access"
	"github.com/shoalnet/shoal/internal/model/calls"
	"github.com/shoalnet/shoal/internal/peer"
	"github.com/shoalnet/shoal/internal/state"
	"github.com/shoalnet/shoal/internal/testkit/bubbletest"
)

const remove = "/shoal.v1.Control/RemoveService"

func apply(s *state.State, c state.Command) state.Result {
	return s.Apply(s.Index()+1, c.Stamped(max(s.Level(), 1)))
}

func stateAt(t *testing.T, level int) *state.State {
	s := state.New()
	init := &state.InitCluster{Cluster: state.Cluster{ID: "cluster"}, DefaultNetwork: "net", Level: level}
	if r := apply(s, state.Command{InitCluster: init}); r.Err != nil {
		t.Fatal(r.Err)
	}
	return s
}

func begin(s *state.State, user, id, service string) *Call {
	h := http.Header{peer.OnceHeader: {id}}
	return Begin(s, access.Actor{User: user}, remove, h, &shoalv1.RemoveServiceRequest{Ref: service})
}

func try(s *state.State, c *Call) {
	c.Applied(apply(s, state.Command{Request: c.Request(nil), RemoveService: &state.RemoveService{Ref: "web"}}))
}

func TestWhatRepeats(t *testing.T) {
	s := stateAt(t, state.Level)
	first := begin(s, "ann", "1", "web")
	id := first.Request(nil).ID
	if try(s, first); first.Repeats() || first.Request(nil).ID == id {
		t.Error("the call's second command would be taken for a repetition of its first")
	}
	if !begin(s, "ann", "1", "web").Repeats() {
		t.Error("the same call is no repetition")
	}
	for name, c := range map[string]*Call{
		"user": begin(s, "bob", "1", "web"), "ID": begin(s, "ann", "2", "web"), "request": begin(s, "ann", "1", "db"),
	} {
		if c.Repeats() {
			t.Errorf("a call with another %s is a repetition", name)
		}
	}
}

func TestForget(t *testing.T) {
	bubbletest.Run(t, func(t *testing.T) {
		s, turn, proposed := stateAt(t, state.Level), make(chan struct{}, 1), 0
		read := func(fn func(*state.State)) { turn <- struct{}{}; fn(s); <-turn }
		go Forget(t.Context(), read, func(_ context.Context, c state.Command) (r state.Result, _ error) {
			read(func(s *state.State) { proposed++; r = apply(s, c) })
			return r, nil
		})
		time.Sleep(calls.RememberedFor - time.Second)
		read(func(s *state.State) { try(s, begin(s, "ann", "1", "web")) })
		for _, want := range []bool{true, false, false, false} {
			time.Sleep(calls.RememberedFor)
			read(func(s *state.State) {
				if got := begin(s, "ann", "1", "web").Repeats(); got != want || proposed > 1 {
					t.Errorf("remembered: %t, want %t, after %d commands", got, want, proposed)
				}
			})
		}
	})
}
