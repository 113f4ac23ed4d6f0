package agent

import (
	"context"
	"slices"

	"github.com/shoalnet/shoal/agent/internal/report"
	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/internal/node/assignment"
	"github.com/shoalnet/shoal/internal/plane/reconcile"
)

// reported returns the parts of the node that its reports describe.
func (m *member) reported() report.Node {
	return report.Node{
		Tasks: m.tasks, Examined: func() bool { return m.images.Examined() && !m.encryption.Unproven() },
		Failed: func() []reconcile.ObjectStatus {
			return slices.Concat(m.proxy.Failed(), m.data.VIP.Failed(), m.data.Ingress.Failed())
		},
		Parts: m.parts.Reports(),
		Reported: func(req *shoalv1.ReportRequest, resp *shoalv1.ReportResponse) {
			m.mover.Changed(resp.VolumesIndex)
			m.images.Reported(req, resp)
			m.counter.Reported(resp)
		},
		Evicted:   m.evicted,
		Displaced: m.address.Displaced,
	}
}

// applied waits until the kernel follows an assignment.
func (m *member) applied(ctx context.Context, a *assignment.Assignment) error {
	m.hear(ctx, a.Everywhere())
	return m.outside.Applied(ctx, m.data.Applied)
}
