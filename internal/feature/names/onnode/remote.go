package onnode

import (
	"net"
	"reflect"
	"sync"
	"sync/atomic"

	"github.com/shoalnet/shoal/internal/feature/names"
	"github.com/shoalnet/shoal/internal/kernel/fdmsg"
	"github.com/shoalnet/shoal/internal/plane/dataplane"
	"github.com/shoalnet/shoal/internal/plane/reconcile"
	"github.com/shoalnet/shoal/spec"
)

// remote is a Server in another process. Its methods note what that should have, and its loop sends it.
type remote struct {
	loop    *reconcile.Loop[struct{}, bool]
	target  *target
	current atomic.Pointer[child] // nil: none runs

	mu      sync.Mutex
	version uint64 // counts the changes of the following fields
	view    *spec.View
	nodes   []spec.Node
	tasks   map[string]*task
	// unused are the sockets of dropped tasks. The loop closes them, because it may be sending them.
	unused []fdmsg.Sockets
}

// task is never changed once made. The agent keeps its sockets for a process that replaces the present one.
type task struct {
	names.Task
	sockets fdmsg.Sockets
	inode   uint64
}

func newRemote(cfg Config) *remote {
	r := &remote{tasks: map[string]*task{}}
	r.target = &target{remote: r, launcher: cfg.Launcher, log: cfg.Log, patience: patience}
	return r
}

func (r *remote) Plane(opt reconcile.Options) dataplane.NamesLoop {
	r.loop = reconcile.New("dns", r.target, opt)
	r.loop.Set(struct{}{})
	return r.loop
}

// change calls edit with the lock held, and wakes the loop if edit reports a change.
func (r *remote) change(edit func() bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if edit() {
		r.version++
		r.loop.Set(struct{}{})
	}
}

func (r *remote) Set(v *spec.View, nodes []spec.Node) {
	r.change(func() bool {
		r.view, r.nodes = v, nodes
		return true
	})
}

func (r *remote) Serve(t names.Task, pc net.PacketConn, ln net.Listener) error {
	sockets, err := fdmsg.Detach(pc, ln)
	if err != nil {
		return err
	}
	r.change(func() bool {
		r.drop(t.ID)
		r.tasks[t.ID] = &task{t, sockets, sockets.Inode()}
		return true
	})
	return nil
}

func (r *remote) Update(t names.Task) {
	r.change(func() bool {
		old := r.tasks[t.ID]
		if old == nil || reflect.DeepEqual(old.Task, t) {
			return false
		}
		r.tasks[t.ID] = &task{t, old.sockets, old.inode}
		return true
	})
}

func (r *remote) Drop(id string) { r.change(func() bool { return r.drop(id) }) }

// drop reports whether the task was served. r.mu is held.
func (r *remote) drop(id string) bool {
	t := r.tasks[id]
	if t != nil {
		r.unused = append(r.unused, t.sockets)
		delete(r.tasks, id)
	}
	return t != nil
}

func (r *remote) Close() {
	r.target.close()
	r.mu.Lock()
	defer r.mu.Unlock()
	for id := range r.tasks {
		r.drop(id)
	}
	r.closeUnused()
}

// closeUnused needs r.mu, and no pass may be sending.
func (r *remote) closeUnused() {
	for _, s := range r.unused {
		s.Close()
	}
	r.unused = nil
}
