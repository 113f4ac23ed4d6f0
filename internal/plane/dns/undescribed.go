package dns

import (
	"context"
	"time"

	mdns "github.com/miekg/dns"

	"github.com/shoalnet/shoal/internal/base/sleep"
)

// Docker Engine tells a container's labels only after the container has started. Until then nobody knows whether the
// container belongs to a Compose project, and so whether it may have another project's short name.

const (
	describeWait = 2 * time.Second
	describePoll = 10 * time.Millisecond
)

// dependsOnProject reports whether a name would mean something else to an asker in a project.
func (z *Zone) dependsOnProject(a *Asker, name string) bool {
	member := *a
	member.Project = strangers.name
	mine, exists := z.find(a, name, nil)
	theirs, _ := z.find(&member, name, nil)
	same := len(mine) > 0 && len(theirs) > 0 && mine[0].name == theirs[0].name
	return exists && !same
}

// whenDescribed answers a query once its asker is described, or has waited in vain.
func (s *Server) whenDescribed(ctx context.Context, who *asking, req *mdns.Msg) (*mdns.Msg, int) {
	wait, cancel := context.WithTimeout(ctx, describeWait)
	defer cancel()
	now := who.asker()
	for now != nil && now.Undescribed && sleep.For(wait, describePoll) {
		now = who.asker()
	}
	if now == nil {
		return failure(req, mdns.RcodeServerFailure), fromCluster
	}
	a := *now
	a.Undescribed = false
	m, up := s.answer(&a, req, mdns.RcodeSuccess)
	if up == nil {
		return m, fromCluster
	}
	up.who = who
	return s.outside(ctx, up, req)
}
