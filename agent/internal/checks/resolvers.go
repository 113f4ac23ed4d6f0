package checks

import (
	"context"
	"fmt"

	"github.com/shoalnet/shoal/internal/node/doctor"
	"github.com/shoalnet/shoal/internal/plane/dns"
)

// Resolvers checks that the resolvers for names outside of the cluster answer.
func Resolvers(failed func() []dns.FailedResolver) doctor.Check {
	return func(_ context.Context, _ *doctor.Node, r *doctor.Report) {
		r.Add("resolvers", resolverFindings(failed())...)
	}
}

// resolverFindings reports resolvers that don't answer.
func resolverFindings(failed []dns.FailedResolver) []doctor.Finding {
	var out []doctor.Finding
	for _, r := range failed {
		out = append(out, doctor.Warn(fmt.Sprintf("resolver %s doesn't answer (%s), so tasks can't resolve names outside of the cluster, or only slowly", r.Addr.Addr(), doctor.OneLine(r.Err.Error())),
			"set another 'nameserver' in this node's /etc/resolv.conf, or another --dns if the tasks have their own"))
	}
	if out == nil {
		out = []doctor.Finding{doctor.OK("no resolver fails")}
	}
	return out
}
