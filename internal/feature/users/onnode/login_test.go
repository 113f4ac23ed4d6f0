package onnode

import (
	"context"
	"errors"
	"sync"
	"testing"
	"time"

	"github.com/shoalnet/shoal/internal/api/access"
	"github.com/shoalnet/shoal/internal/testkit/bubbletest"
	"github.com/shoalnet/shoal/spec"
)

// follower is a manager that knows one user.
type follower struct {
	mu      sync.Mutex
	changed chan struct{}
	user    spec.User
	leader  string
	stopped bool
	logins  int
}

func (f *follower) Login(a access.Actor) (spec.User, error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.logins++
	if key, ok := f.user.Key(a.Key); !ok || time.Now().UnixMilli() > key.End {
		return spec.User{}, errors.New("no such key")
	}
	return f.user, nil
}

func (f *follower) LoginChanged() (<-chan struct{}, bool) {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.changed, !f.stopped
}

func (f *follower) Leader() (id, addr string) {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.leader, ""
}

func (*follower) IsLeader() bool { return false }

// changes are made to a follower, each at its time.
type changes map[time.Duration]func(*follower)

func newFollower(plan changes) *follower {
	f := &follower{changed: make(chan struct{}), leader: "n1"}
	for at, change := range plan {
		time.AfterFunc(at, func() {
			f.mu.Lock()
			defer f.mu.Unlock()
			change(f)
			close(f.changed)
			f.changed = make(chan struct{})
		})
	}
	return f
}

func keyFor(d time.Duration) func(*follower) {
	return func(f *follower) { f.user.Keys = []spec.UserKey{{ID: "key", End: time.Now().Add(d).UnixMilli() - 1}} }
}

func TestLogout(t *testing.T) {
	const s, never = time.Second, 50 * time.Second
	leader := func(id string) func(*follower) { return func(f *follower) { f.leader = id } }
	for name, c := range map[string]struct {
		plan changes
		want time.Duration
	}{
		"no change":       {nil, never},
		"other rights":    {changes{s: func(f *follower) { f.user.Version++ }}, s + answerWait},
		"key removed":     {changes{s: func(f *follower) { f.user.Keys = nil }}, s + answerWait},
		"key expired":     {changes{s: keyFor(5 * s)}, 6*s + answerWait},
		"key renewed":     {changes{s: keyFor(5 * s), 2 * s: keyFor(time.Hour)}, never},
		"manager stopped": {changes{s: func(f *follower) { f.stopped = true }}, s + answerWait},
		"no leader":       {changes{s: leader(""), 9 * s: leader("")}, 21 * s},
		"new leader":      {changes{s: leader(""), 20 * s: leader("n2")}, never},
	} {
		bubbletest.Run(t, func(t *testing.T) {
			ctx, cancel := context.WithTimeout(t.Context(), never)
			defer cancel()
			f, began := newFollower(c.plan), time.Now()
			keyFor(time.Hour)(f)
			ended := awaitLogout(ctx, f, access.Actor{Key: "key"}, 0)
			if took := time.Since(began); took != c.want || ended != (c.want != never) {
				t.Errorf("%s: logged out: %t after %s, want %s", name, ended, took, c.want)
			}
			if f.logins > len(c.plan)+2 {
				t.Errorf("%s: the user was read %d times for %d changes", name, f.logins, len(c.plan))
			}
		})
	}
}

func TestLoginWaitsForNewKey(t *testing.T) {
	bubbletest.Run(t, func(t *testing.T) {
		const arrives = newKeyWait * 3 / 2
		f, began := newFollower(changes{arrives: keyFor(time.Hour)}), time.Now()
		for _, want := range []time.Duration{newKeyWait, arrives} {
			_, err := awaitLogin(t.Context(), f, access.Actor{Key: "key"})
			if took := time.Since(began); took != want || (err == nil) != (want == arrives) {
				t.Errorf("after %s: %v, want an answer after %s", took, err, want)
			}
		}
	})
}
