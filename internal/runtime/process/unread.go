package process

import (
	"context"
	"slices"
	"time"

	"github.com/shoalnet/shoal/internal/base/sleep"
	"github.com/shoalnet/shoal/internal/kernel/nl"
)

const (
	// firstRequestTime is how long a stop waits for the first request of a new connection.
	firstRequestTime = 2 * time.Second
	firstRequestPoll = 20 * time.Millisecond
)

// awaitFirstRequests waits until a task's program has read the first request of each connection that it
// has now. A server that gets its stop signal completes the requests that it has read, and closes its other
// connections. A client doesn't repeat a request that fails on a new connection.
func (r *Runtime) awaitFirstRequests(ctx context.Context, id string, grace time.Duration) {
	r.mu.Lock()
	ns := ""
	if e := r.tasks[id]; e != nil {
		ns = e.status.Sandbox.Netns
	}
	r.mu.Unlock()
	if ns == "" || grace <= 0 { // in the node's namespace, the connections are those of other programs
		return
	}
	unread := func() (cookies []uint64) {
		err := nl.Do(ns, func() (err error) {
			cookies, err = nl.UnreadConnections(firstRequestTime)
			return err
		})
		if err != nil {
			r.log.Debug("can't list a task's new connections", "task", id, "error", err)
		}
		return cookies
	}
	ctx, cancel := context.WithTimeout(ctx, min(grace, firstRequestTime))
	defer cancel()
	awaited := map[uint64]bool{}
	for _, cookie := range unread() {
		awaited[cookie] = true
	}
	for left := len(awaited) > 0; left && sleep.For(ctx, firstRequestPoll); {
		left = slices.ContainsFunc(unread(), func(cookie uint64) bool { return awaited[cookie] })
	}
}
