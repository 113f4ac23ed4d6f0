package backends

import (
	"context"
	"fmt"
	"maps"
	"time"

	"github.com/shoalnet/shoal/internal/plane/reconcile"
)

// linger is how long a translation stays after it was last wanted. The other planes stop using its stand-in
// meanwhile, so no packet leaves the node with that address.
const linger = 2 * time.Second

// Table is the host's table. Only one that was read has Exists and Fault.
type Table struct {
	Exists  bool
	Fault   string // what is wrong with its rules
	Servers Servers
}

// Kernel reads and changes the host's table. Its methods are called from one goroutine at a time.
type Kernel interface {
	Read() (Table, error)
	// Set makes the table have exactly some servers, and forgets the connections of the others that it had. Without
	// servers it deletes the table.
	Set(want Servers, have Table) error
}

// Target is a Kernel as a reconcile.Target.
type Target struct {
	Kernel Kernel

	unwanted map[StandIn]time.Time
}

// set is the one operation.
type set struct {
	want Servers
	have Table
}

func (set) Object() string { return "translations to backends" }

func (o set) String() string { return fmt.Sprintf("%s: set %d", o.Object(), len(o.want)) }

// Observe implements reconcile.Target.
func (t *Target) Observe(_ context.Context, want State) (State, error) {
	have, err := t.Kernel.Read()
	if err != nil {
		return State{}, err
	}
	unwanted := map[StandIn]time.Time{}
	for key := range have.Servers {
		if _, wanted := want.Servers[key]; !wanted && want.Complete {
			if unwanted[key] = t.unwanted[key]; unwanted[key].IsZero() {
				unwanted[key] = time.Now()
			}
		}
	}
	t.unwanted = unwanted
	return State{Table: have, Unwanted: unwanted}, nil
}

// Diff implements reconcile.Target.
func (*Target) Diff(want, have State, now time.Time) (ops []reconcile.Op, next time.Time) {
	servers := Servers{}
	maps.Copy(servers, have.Servers)
	for key, since := range have.Unwanted {
		if due := since.Add(linger); !now.Before(due) {
			delete(servers, key)
		} else if next.IsZero() || due.Before(next) {
			next = due
		}
	}
	maps.Copy(servers, want.Servers)
	if have.Fault != "" || have.Exists != (len(servers) > 0) || !maps.Equal(servers, have.Servers) {
		ops = append(ops, set{servers, have.Table})
	}
	return ops, next
}

// Apply implements reconcile.Target.
func (t *Target) Apply(_ context.Context, op reconcile.Op) error {
	o, ok := op.(set)
	if !ok {
		return fmt.Errorf("%s: unknown operation %T", op.Object(), op)
	}
	return t.Kernel.Set(o.want, o.have)
}

// Same implements reconcile.Comparer.
func (*Target) Same(a, b State) bool {
	return a.Complete == b.Complete && maps.Equal(a.Servers, b.Servers)
}
