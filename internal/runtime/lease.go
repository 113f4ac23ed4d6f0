package runtime

import (
	"context"
	"errors"
	"time"
)

// ErrLeaseOver means that a single writer may not run any more.
var ErrLeaseOver = errors.New("the lease of this single writer ran out, because its node didn't reach the managers in time")

// Leaser ends single writers when their leases run out, whatever becomes of the agent. [Runtime] may have it.
// Start fails for a single writer that has no lease.
type Leaser interface {
	// RenewLease lets a task run for the spec.Lease of its spec, counted from an [Uptime]. It may be called during
	// other calls for the task. A lease that has run out stays so: the error is then ErrLeaseOver.
	RenewLease(ctx context.Context, id string, from time.Duration) error
}

// Uptime is the clock of leases. Nobody can set it, and it goes on while the machine is suspended.
func Uptime() time.Duration { return uptime() }
