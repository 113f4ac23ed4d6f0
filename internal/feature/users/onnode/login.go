package onnode

import (
	"context"
	"errors"
	"net/netip"
	"time"

	"connectrpc.com/connect"

	"github.com/shoalnet/shoal/internal/api/access"
	"github.com/shoalnet/shoal/internal/base/sleep"
	"github.com/shoalnet/shoal/internal/peer"
	"github.com/shoalnet/shoal/spec"
)

const (
	// newKeyWait is how long a follower may take to hear of a key.
	newKeyWait = time.Second
	// aloneFor is how long a manager without a leader keeps the calls of users open. It wouldn't hear of their removal.
	aloneFor = 20 * time.Second
	// answerWait lets users who change their own rights get the answer, before their calls are ended.
	answerWait = 100 * time.Millisecond
	// clockCheck bounds the wait for a key's expiry, because timers don't notice when the clock is set.
	clockCheck = time.Minute
)

// Manager is what a Gate needs of its node's manager.
type Manager interface {
	manager
	Authority() (*peer.Root, error)
	Whereabouts() (managers, roots []string)
	OuterAddrs() []netip.Addr
}

// manager is what logins need of it.
type manager interface {
	Login(access.Actor) (spec.User, error)
	LoginChanged() (changed <-chan struct{}, running bool)
	Leader() (id, addr string)
	IsLeader() bool
}

// login returns the user who has an actor's key.
func (g *Gate) login(ctx context.Context, a access.Actor) (spec.User, error) {
	m := g.cfg.Manager()
	if m == nil {
		return spec.User{}, errNoManager()
	}
	return awaitLogin(ctx, m, a)
}

func errNoManager() error {
	return connect.NewError(connect.CodeUnavailable, errors.New("this node runs no manager now"))
}

func awaitLogin(ctx context.Context, m manager, a access.Actor) (spec.User, error) {
	ctx, cancel := context.WithTimeout(ctx, newKeyWait)
	defer cancel()
	for {
		changed, running := m.LoginChanged()
		if !running {
			return spec.User{}, errNoManager()
		}
		u, err := m.Login(a)
		if err == nil || m.IsLeader() {
			return u, err
		}
		select {
		case <-ctx.Done():
			return u, err
		case <-changed:
		}
	}
}

// watch returns a context that ends when a user is removed or gets other rights. It calls cut then, but never after
// stop has returned.
func (g *Gate) watch(ctx context.Context, a access.Actor, u spec.User, cut func()) (_ context.Context, stop func()) {
	ctx, cancel := context.WithCancel(ctx)
	done := make(chan struct{})
	go func() {
		defer close(done)
		if m := g.cfg.Manager(); m == nil || awaitLogout(ctx, m, a, u.Version) {
			cut()
			cancel()
		}
	}()
	return ctx, func() { cancel(); <-done }
}

// awaitLogout waits until the manager can't confirm that an actor has the rights of a version of its user. It returns
// false if ctx ends first.
func awaitLogout(ctx context.Context, m manager, a access.Actor, version uint64) bool {
	var alone <-chan time.Time // nil while there is a leader
	for {
		changed, running := m.LoginChanged()
		u, err := m.Login(a)
		if !running || err != nil || u.Version != version {
			return sleep.For(ctx, answerWait)
		}
		if leader, _ := m.Leader(); leader != "" {
			alone = nil
		} else if alone == nil {
			alone = time.After(aloneFor)
		}
		key, _ := u.Key(a.Key)
		select {
		case <-ctx.Done():
			return false
		case <-alone:
			return true
		case <-changed:
		case <-time.After(min(time.Until(time.UnixMilli(key.End+1)), clockCheck)):
		}
	}
}
