package agent

import (
	"context"
	"slices"

	"github.com/shoalnet/shoal/agent/internal/ownnet"
	"github.com/shoalnet/shoal/agent/internal/report"
	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/internal/diagnosis/findings"
	canarynode "github.com/shoalnet/shoal/internal/feature/canary/onnode"
	"github.com/shoalnet/shoal/internal/node/assignment"
	"github.com/shoalnet/shoal/reconcile"
)

// reported returns the parts of the node that its reports describe.
func (m *member) reported() report.Node {
	listeners := &report.Listeners{Assignment: m.assigned.Get, Tasks: func() []findings.Task {
		return m.tasks.Listeners(ownnet.CutOff(m.ctx, m.cfg.examiner(), m.data.View()))
	}}
	listeners.Reader, _ = m.cfg.Tracer.(findings.Reader)
	canaries := &canarynode.Counter{
		Instance: m.cfg.Instance, Assignment: m.assigned.Get, View: m.data.View, Kernel: m.cfg.Requests,
		Proxy: m.proxy.TaskCounts, Waiting: m.proxy.Waiting,
	}
	return report.Node{
		Tasks: m.tasks, Examined: m.images.Examined,
		Failed: func() []reconcile.ObjectStatus {
			return slices.Concat(m.proxy.Failed(), m.data.VIP.Failed(), m.data.Ingress.Failed())
		},
		Parts: []func(*shoalv1.ReportRequest){
			m.images.Report,
			m.plugins.Report,
			m.lans.Report,
			m.encryption.Report,
			m.manager.Report,
			m.renewal.Report,
			listeners.Report,
			canaries.Report,
			m.directory.Report,
			m.address.Report,
			m.mesh.Report,
			m.paths.Report,
			m.addresses.Report,
			m.outside.Report,
		},
		Reported: func(req *shoalv1.ReportRequest, resp *shoalv1.ReportResponse) {
			m.mover.Changed(resp.VolumesIndex)
			m.images.Reported(req, resp)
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
