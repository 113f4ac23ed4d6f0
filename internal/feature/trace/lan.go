package trace

import (
	"slices"

	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/internal/api/client"
	"github.com/shoalnet/shoal/spec"
)

// onLAN returns the task that has an address on a LAN, or nil.
func (c Cluster) onLAN(addr string) *shoalv1.Task {
	for _, t := range c.Tasks {
		if !client.Ended(t) && slices.ContainsFunc(t.GetAttachments(), func(a *shoalv1.Attachment) bool {
			return slices.Contains(a.GetAddrs(), addr) && spec.OnLAN(c.network(a.GetNetwork()).GetDriver())
		}) {
			return t
		}
	}
	return nil
}

// lanEnd returns the task and its address on a LAN that a destination stands for. Only there can a machine outside of
// the cluster reach it. Of a service it returns the first replica.
func (c Cluster) lanEnd(dst end) (*shoalv1.Task, string) {
	if dst.addr.IsValid() {
		return c.onLAN(dst.addr.String()), dst.addr.String()
	}
	tasks := []*shoalv1.Task{dst.task}
	if dst.svc != nil {
		tasks = c.running(dst.svc.GetId())
	}
	for _, t := range tasks {
		for _, a := range t.GetAttachments() {
			if len(a.GetAddrs()) > 0 && c.onLAN(a.GetAddrs()[0]) == t {
				return t, a.GetAddrs()[0]
			}
		}
	}
	return nil, ""
}
