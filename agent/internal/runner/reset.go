package runner

import (
	"context"
	"errors"
	"net/netip"
	"slices"

	"github.com/shoalnet/shoal/internal/runtime"
)

// ResetConnections resets the tasks' connections to some addresses, which are listed by network ID. It spares a task's
// own addresses.
func (m *Tasks) ResetConnections(ctx context.Context, gone map[string][]netip.Addr) {
	sandboxes, _ := m.Sandboxes()
	for _, sb := range sandboxes {
		var addrs []netip.Addr
		for _, a := range sb.Attachments {
			for _, x := range gone[a.Network] {
				if !slices.Contains(a.Addrs, x) {
					addrs = append(addrs, x)
				}
			}
		}
		if len(addrs) == 0 || sb.Netns == "" || ctx.Err() != nil {
			continue
		}
		if err := m.rt.Reset(ctx, sb.Task, addrs); err != nil && !errors.Is(err, runtime.ErrNotFound) {
			m.log.Debug("can't reset connections to a removed virtual IP", "task", sb.Name, "error", err)
		}
	}
}
